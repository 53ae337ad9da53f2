//go:build !e2e

package tier

const tagged = false
