//go:build !race

package poller

const mayUseAIO = true
