package transport

var (
	inquiryOpening = opening{Hello: Hello{Listed: 77, Knows: 302, RollCall: true}, Ask: true, Inquiry: true, Review: true}
	provenRefusal  = greeting{Refused: &RefusedError{Node: 3, By: 77, Index: 302, Former: true}}
)
