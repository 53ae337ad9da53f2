package helm_test

import (
	"os"
	"testing"

	"redoubt/test/nodetest"
)

// binary is the program under test.
var binary string

func TestMain(m *testing.M) {
	nodetest.MostlyWaiting()
	dir, err := os.MkdirTemp("", "redoubt-test")
	if err != nil {
		panic(err)
	}
	binary = nodetest.Build(dir, "")
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}
