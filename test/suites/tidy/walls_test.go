package tidy

import (
	"fmt"
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// A large type such as Node or Server consists of parts. The fields of a part should list all that it can use, so that
// it can be read and tested alone. A pointer to its owner defeats that, and so does a path through a neighbour.

// withParts returns a package that has the declarations, and in which the types owner, part and store have behaviour.
func withParts(declarations ...string) map[string]string {
	const common = `package a
		type store struct{ disk interface{ Sync() } }
		func (*owner) run() {}
		func (*part) run() {}
		func (*store) run() {}
	`
	return map[string]string{"a/a.go": common + strings.Join(declarations, "\n")}
}

var wallChecks = []check{
	{
		name: "parts do not know their owners",
		run:  checkOwners,
		examples: []example{
			{
				reject: withParts("type owner struct{ p part; s store }", "type part struct{ o *owner }"),
				reason: "part.o points to its owner",
				accept: withParts("type owner struct{ p part; s store }", "type part struct{ s *store }"),
			},
			{
				reject: withParts("type owner struct{ g group }", "type group struct{ p *part }",
					"type part struct{ *owner }"),
				reason: "part.owner points to its owner",
				accept: withParts("type owner struct{ first *part }", "type part struct{ list *owner; next *part }"),
			},
			{
				reject: withParts("type owner struct{ s *store }", "type part struct{ o *owner }",
					"func newStore(any) *store", "func (o *owner) open() { o.s = newStore(&part{o}) }"),
				reason: "part.o points to its owner",
				accept: withParts("type owner struct{ s *store }", "type part struct{ o *owner }",
					"func (o *owner) iterator() *part { return &part{o} }"),
			},
		},
	},
	{
		name: "no reaching through parts",
		run:  checkReaching,
		examples: []example{
			{
				reject: withParts("type owner struct{ p part; s *store }", "type part struct{ s store }",
					"func (o *owner) tick() { o.p.s.run() }"),
				reason: "o.p.s reaches through part",
				accept: withParts("type owner struct{ p part; s *store }", "type part struct{ s store }",
					"func (o *owner) tick() { o.p.run() }", "func (p *part) tick() { p.s.run() }"),
			},
			{
				reject: withParts("type owner struct{}", "type part struct{ s, spare *store }",
					"func flush(p *part) { s := p.s; s.disk.Sync() }"),
				reason: "s.disk reaches through store",
				accept: withParts("type owner struct{ p, q part }", "type part struct{ s *store; at point }",
					"type point struct{ x int }", "func (o *owner) x() int { return o.p.at.x }"),
			},
			{
				reject: withParts("type owner struct{ p, q *part }", "type part struct{ g group }",
					"type group struct{ s *store }", "func (o *owner) tick() { o.p.g.s.run() }"),
				reason: "o.p.g reaches through part",
				accept: withParts("type owner struct{ first *part }", "type part struct{ next *part; s *store }",
					"func (o *owner) tick() { o.first.next.s.run() }"),
			},
			{
				reject: withParts("type owner struct{ p, q *part }", "type part struct{ s *store }",
					"type view struct{ o *owner }", "func (v view) tick() { v.o.p.s.run() }"),
				reason: "v.o.p.s reaches through part",
				accept: withParts("type owner struct{ p, q *part }", "type part struct{ s *store }",
					"type view struct{ o *owner }", "func (v view) tick() { v.o.p.run() }",
					"type wider struct{ view }", "func (w wider) tick() { w.o.q.run() }",
					"func (o *owner) assemble() { o.p.s = o.q.s }"),
			},
		},
	},
}

func fieldsOf(t *types.Named) []*types.Var {
	return slices.Collect(t.Underlying().(*types.Struct).Fields())
}

// isLinked reports whether a struct is an element of a list or a tree, or has the first element inside it.
func isLinked(t *types.Named) bool {
	return slices.ContainsFunc(fieldsOf(t), func(field *types.Var) bool {
		s := structOf(field.Type())
		return s == t || s != nil && !isPointer(field.Type()) && pointsToItself(s)
	})
}

func pointsToItself(t *types.Named) bool {
	return slices.ContainsFunc(fieldsOf(t), func(field *types.Var) bool { return structOf(field.Type()) == t })
}

// isPart reports whether a struct has behaviour and hides its state. Other structs, and linked ones, are plain data.
func isPart(t *types.Named) bool {
	return t != nil && t.NumMethods() > 0 && !isLinked(t) &&
		!slices.ContainsFunc(fieldsOf(t), func(f *types.Var) bool { return f.Exported() && !f.Embedded() })
}

// isView reports whether a struct has no other dependency than one field, as an iterator or a handle has. The code of
// a view counts as that of the part that it shows.
func isView(t *types.Named, of *types.Var) bool {
	return t == nil || !slices.ContainsFunc(fieldsOf(t), func(field *types.Var) bool {
		if inner := structOf(field.Type()); inner != nil && field != of && field.Embedded() &&
			!isPointer(field.Type()) {
			return !isView(inner, of)
		}
		return field != of && isDependency(field)
	})
}

// isDependency reports whether a field gives access to behaviour elsewhere: it is an interface, a pointer to a part, or
// a struct that has either.
func isDependency(field *types.Var) bool {
	t := field.Type()
	if methods, ok := t.Underlying().(*types.Interface); ok {
		return methods.NumMethods() > 0 && t != types.Universe.Lookup("error").Type()
	}
	s := structOf(t)
	if isPointer(t) {
		return isPart(s)
	}
	return s != nil && !isLinked(s) && slices.ContainsFunc(fieldsOf(s), isDependency)
}

// checkOwners finds parts that point to their owner. A struct owns what it has in its fields, and the adapters that its
// methods pass to constructors. It does not own the iterators and handles that it returns.
func checkOwners(source tree) (problems []string) {
	p := source.product()
	adapters := findAdapters(p)
	for _, file := range p.files {
		for node := range ast.Preorder(file.syntax) {
			spec, ok := node.(*ast.TypeSpec)
			if !ok || spec.Assign.IsValid() {
				continue
			}
			part := structOf(p.info.TypeOf(spec.Name))
			if !isPart(part) {
				continue
			}
			for _, field := range fieldsOf(part) {
				owner := structOf(field.Type())
				if !isPointer(field.Type()) || !isPart(owner) {
					continue
				}
				// Of two structs that point to each other, the larger one is the owner.
				isLarger := len(fieldsOf(owner)) >= len(fieldsOf(part))
				if contains(owner, part, isLarger) || slices.Contains(adapters[owner], part) {
					problems = append(problems, fmt.Sprintf("%s: %s.%s points to its owner: give it what it uses of %s",
						file.place(spec), spec.Name, field.Name(), owner.Obj().Name()))
				}
			}
		}
	}
	return problems
}

// contains reports whether a struct, or a struct inside it, has a field of the type part, or optionally a pointer to
// it.
func contains(owner, part *types.Named, orPointer bool) bool {
	return slices.ContainsFunc(fieldsOf(owner), func(field *types.Var) bool {
		s := structOf(field.Type())
		if isPointer(field.Type()) {
			return orPointer && s == part
		}
		return s == part || s != nil && contains(s, part, orPointer)
	})
}

// findAdapters returns, for each struct, the structs that its methods create in the arguments of a constructor.
func findAdapters(p *product) map[*types.Named][]*types.Named {
	adapters := map[*types.Named][]*types.Named{}
	for _, file := range p.files {
		for _, decl := range file.syntax.Decls {
			method, ok := decl.(*ast.FuncDecl)
			if !ok || method.Recv == nil {
				continue
			}
			owner := structOf(p.info.TypeOf(method.Recv.List[0].Type))
			ast.PreorderStack(method, nil, func(node ast.Node, outer []ast.Node) bool {
				_, isLiteral := node.(*ast.CompositeLit)
				if (isLiteral || callsConstructor(node)) && slices.ContainsFunc(outer, callsConstructor) {
					adapters[owner] = append(adapters[owner], structOf(p.info.TypeOf(node.(ast.Expr))))
				}
				return true
			})
		}
	}
	return adapters
}

var constructorName = regexp.MustCompile(`^([nN]ew|assemble)([A-Z]|$)`)

func callsConstructor(node ast.Node) bool {
	call, ok := node.(*ast.CallExpr)
	return ok && constructorName.MatchString(lastName(call.Fun))
}

// checkReaching finds x.part.dependency, where the dependency is a private field of the part. A local name for x.part
// changes nothing. Constructors may do this, because they connect the parts.
func checkReaching(source tree) (problems []string) {
	p := source.product()
	localNames := map[types.Object]bool{}
	isNeighbour := func(e ast.Expr) bool {
		if address, ok := e.(*ast.UnaryExpr); ok {
			e = address.X
		}
		switch e := e.(type) {
		case *ast.Ident:
			return localNames[p.info.Uses[e]]
		case *ast.SelectorExpr:
			return p.field(e) != nil && !isView(structOf(p.info.TypeOf(e.X)), p.field(e))
		}
		return false
	}
	for _, file := range p.files {
		ast.Inspect(file.syntax, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				return !constructorName.MatchString(node.Name.Name)
			case *ast.AssignStmt:
				for i, value := range node.Rhs {
					if name, ok := node.Lhs[i].(*ast.Ident); ok && p.info.Defs[name] != nil {
						localNames[p.info.Defs[name]] = isNeighbour(value)
					}
				}
			case *ast.SelectorExpr:
				field, part := p.field(node), structOf(p.info.TypeOf(node.X))
				if field != nil && !field.Exported() && isPart(part) && isDependency(field) && isNeighbour(node.X) {
					problems = append(problems, fmt.Sprintf("%s: %s reaches through %s",
						file.place(node), types.ExprString(node), part.Obj().Name()))
				}
			}
			return true
		})
	}
	return problems
}
