// Package behaviour tests what clients see, in every shape in which Redoubt is deployed.
//
// A test passes its body to inShapes, which runs it once for each shape, on nodes of its own. The body dials its
// clients and names its keys through the deployment that it is given, and so need not know the shape. TestCounter is an
// example.
//
//	go test ./test/suites/behaviour -run 'TestCounter/(follower|routed)'
//
// The shapes are listed in shape_test.go. The nodes run on a fake clock, unless -processes is given.
package behaviour
