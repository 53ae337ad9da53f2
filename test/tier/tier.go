// Package tier assigns tests to one of three tiers, each of which includes those before it:
//
//  1. go test ./... needs only Go and takes minutes. A test is in this tier unless it says otherwise.
//  2. .ci/run adds the build tag e2e.
//  3. make test-all also sets REDOUBT_TEST_LONG=1.
//
// A package with no tier 1 tests uses the constraint "//go:build e2e" instead, so that tier 1 does not link it.
package tier

import (
	"os"
	"testing"
)

const longVariable = "REDOUBT_TEST_LONG"

// E2E skips the test in the first tier.
func E2E(t testing.TB) {
	t.Helper()
	if Pick(true, false, false) {
		t.Skip("tier 2: needs -tags e2e")
	}
}

// Long skips the test in the first two tiers.
func Long(t testing.TB) {
	t.Helper()
	if Pick(true, true, false) {
		t.Skip("tier 3: needs " + longVariable + "=1")
	}
}

// Pick returns the value for the current tier, such as a number of seeds. It may be called during initialization.
func Pick[T any](quick, e2e, long T) T {
	switch {
	case os.Getenv(longVariable) != "":
		return long
	case tagged:
		return e2e
	default:
		return quick
	}
}
