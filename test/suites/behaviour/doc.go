// Package behaviour tests client-visible behaviour in every deployment topology, or "shape".
//
// A test passes its body to inShapes, which runs it on fresh nodes for each shape. The body gets its connections and
// key names from the deployment it is given, so it is independent of the shape. See TestCounter for an example.
//
//	go test ./test/suites/behaviour -run 'TestCounter/(follower|routed)'
//
// The shapes are listed in shape_test.go. The nodes run on a fake clock, unless -processes is given.
package behaviour
