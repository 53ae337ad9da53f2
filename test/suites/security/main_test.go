//go:build e2e

// Package security_test checks users, passwords, protected mode, the cluster secret and TLS on real nodes.
package security_test

import (
	"testing"

	"redoubt/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
