//go:build e2e

package tier

const tagged = true
