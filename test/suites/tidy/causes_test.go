package tidy

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
)

var causeChecks = []check{
	{
		name: "decisions by the text of errors",
		run:  checkCauses,
		examples: []example{
			causeExample(`_ = reply.Text == errHeld.Text`, `_ = reply.Cause == resp.CauseKeyLocked`),
			causeExample(`_ = err.Error() == "gone"`, `_ = err.Error() != logged`),
			causeExample(`_ = strings.Contains(strings.ToLower(err.Error()), x)`, `_ = strings.Contains(term.Text, x)`),
			causeExample(`_ = strings.HasPrefix(line, "LOADING ")`, `_ = strings.TrimPrefix(reply.Text, "ERR ")`),
			causeExample(`text := err.Error(); _ = re.MatchString(text)`, `text := name(); _ = re.MatchString(text)`),
			causeExample(`switch reply.Text {}`, `}; func decodeReply() { switch reply.Text {}`),
		},
	},
}

func causeExample(reject, accept string) example {
	file := func(body string) map[string]string {
		return map[string]string{"fsm/a.go": "package fsm\nfunc f() {" + body + "}\n"}
	}
	return example{
		reject: file(reject),
		reason: "decides by the text of an error",
		accept: file(accept),
	}
}

// The check has no types, so it recognises errors by the names and the codes that the product gives them.
var (
	decoderName  = regexp.MustCompile(`^[dD]ecode`)
	replyName    = regexp.MustCompile(`(?i)^(err.*|bad|why|.*(reply|replies|refusal|failure))$`)
	sentinelName = regexp.MustCompile(`^[eE]rr[A-Z]`)
	searchName   = regexp.MustCompile(`^((Has|Cut)(Prefix|Suffix)|Contains|Index|EqualFold|MatchString|FindString.*)$`)
	errorLiteral = regexp.MustCompile(
		`^"-?(ERR|NOAUTH|NOPERM|WRONG[A-Z]+|LOADING|CLUSTERDOWN|TRYAGAIN|MOVED|UNCERTAIN|OOM|MISCONF)[ "]`)
)

// decoderFiles do nothing but interpret texts.
var decoderFiles = []string{
	"internal/redis/redisreply/cause.go", // the errors that the tools get from servers
	"internal/command/version3.go",       // the released behaviour of logged scripts
}

// checkCauses finds code of the product that searches the text of an error, or compares it with a known text. Only
// decoders may do so, which turn what arrives from outside into a value: the functions whose names begin with "decode",
// and decoderFiles.
//
// To compare an error with the one before it, so that it is logged once, is no decision about its cause.
func checkCauses(source tree) (problems []string) {
	for _, file := range source.goFiles {
		if file.isTest() || under(file.dir(), []string{"test", "examples"}) || under(file.path, decoderFiles) {
			continue
		}
		for _, decl := range file.syntax.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && decoderName.MatchString(f.Name.Name) {
				continue
			}
			texts := errorTexts{}
			for node := range ast.Preorder(decl) {
				texts.note(node)
				if texts.decides(node) {
					problems = append(problems,
						file.place(node)+" decides by the text of an error: use its resp.Cause, or errors.Is")
				}
			}
		}
	}
	return problems
}

// errorTexts has the variables of a function that were declared with the text of an error.
type errorTexts map[string]bool

func (texts errorTexts) note(node ast.Node) {
	if s, ok := node.(*ast.AssignStmt); ok && s.Tok == token.DEFINE {
		texts[finalName(s.Lhs[0])] = texts.has(s.Rhs[0])
	}
}

func (texts errorTexts) decides(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.SwitchStmt:
		return texts.has(n.Tag)
	case *ast.CallExpr:
		return searchName.MatchString(finalName(n.Fun)) && slices.ContainsFunc(n.Args, texts.has)
	case *ast.BinaryExpr:
		compares := n.Op == token.EQL || n.Op == token.NEQ
		return compares && (texts.has(n.X) || texts.has(n.Y)) && (isKnownText(n.X) || isKnownText(n.Y))
	}
	return false
}

// has reports whether an expression is the text of an error, or a part of it.
func (texts errorTexts) has(expr ast.Expr) bool {
	switch e := expr.(type) {
	case *ast.Ident:
		return texts[e.Name]
	case *ast.BasicLit:
		return errorLiteral.MatchString(e.Value)
	case *ast.SelectorExpr:
		return e.Sel.Name == "Text" && replyName.MatchString(finalName(e.X))
	case *ast.CallExpr:
		switch finalName(e.Fun) {
		case "Error":
			return len(e.Args) == 0
		case "string":
			return len(e.Args) == 1 && replyName.MatchString(finalName(e.Args[0]))
		case "Cut", "ToLower", "ToUpper", "TrimPrefix", "ErrorCode":
			return slices.ContainsFunc(e.Args, texts.has)
		}
	}
	return false
}

// isKnownText reports whether an expression is a literal text, or the text of a particular error.
func isKnownText(expr ast.Expr) bool {
	switch e := expr.(type) {
	case *ast.BasicLit:
		return e.Kind == token.STRING && e.Value != `""`
	case *ast.SelectorExpr:
		owner := finalName(e.X)
		return sentinelName.MatchString(owner) || e.Sel.Name == "Text" && ast.IsExported(owner) && owner != "OK"
	case *ast.CallExpr:
		return isKnownText(e.Fun)
	}
	return false
}

// finalName returns the last name in an expression such as a.b[i] or a.b().
func finalName(expr ast.Expr) string {
	switch e := expr.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.IndexExpr:
		return finalName(e.X)
	case *ast.CallExpr:
		return finalName(e.Fun)
	}
	return ""
}
