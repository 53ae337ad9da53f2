package btree

// TextNode returns a page for a text that is stored outside the trees: a leaf with one entry and no key.
func TextNode(text []byte) Node { return emptyNode(0).spliceEntry(nil, 0, 0, nil, text) }

// Text returns the text of a TextNode.
func (n Node) Text() []byte { return n.value(0) }
