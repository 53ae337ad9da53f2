package query

// Children returns the nodes right below a node.
func Children(node Node) []Node {
	switch n := node.(type) {
	case *And:
		return n.Children
	case *Or:
		return n.Children
	case *Not:
		return []Node{n.Child}
	case *Optional:
		return []Node{n.Child}
	case *Weighted:
		return []Node{n.Child}
	}
	return nil
}

// Walk calls enter with a node, and continues with its children if enter returns true.
func Walk(node Node, enter func(Node) bool) {
	if enter(node) {
		for _, child := range Children(node) {
			Walk(child, enter)
		}
	}
}

// Has reports whether q contains a clause of type T.
func Has[T Node](q *Query) (found bool) {
	Walk(q.Root, func(n Node) bool {
		_, is := n.(T)
		found = found || is
		return !found
	})
	return found
}
