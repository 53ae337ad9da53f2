package script

// The syntax tree. The parser resolves names: a variable is a slot in the frame of its function, a cell of an
// enclosing function, or global.

type expr interface{}

type (
	nilExpr    struct{}
	boolExpr   struct{ v bool }
	numberExpr struct{ n float64 }
	stringExpr struct{ s *str }
	dotsExpr   struct{}
	localExpr  struct{ v *local }
	upExpr     struct {
		index int
		name  string
	}
	globalExpr struct {
		name *str
		line int
	}
	indexExpr struct {
		object, key expr
		line        int
	}
	callExpr struct {
		fn     expr
		method *str // the name in object:name(), where fn is the object
		args   []expr
		line   int
	}
	binaryExpr struct {
		op          token
		left, right expr
		line        int
	}
	unaryExpr struct {
		op      token
		operand expr
		line    int
	}
	parenExpr struct{ inner expr }
	tableExpr struct {
		items []tableItem
		line  int
	}
	funcExpr struct{ fn *function }
)

// tableItem is an element of a table constructor. List elements have no key.
type tableItem struct{ key, val expr }

type stmt interface{}

type (
	localStmt struct {
		vars []*local
		vals []expr
	}
	assignStmt struct {
		targets []expr
		vals    []expr
		line    int
	}
	callStmt  struct{ call *callExpr }
	doStmt    struct{ body *block }
	whileStmt struct {
		cond expr
		body *block
	}
	repeatStmt struct {
		body *block
		cond expr
	}
	ifStmt struct {
		conds  []expr
		bodies []*block // one more than conditions if there is an else
	}
	forStmt struct {
		v                 *local
		start, stop, step expr
		body              *block
		line              int
	}
	forInStmt struct {
		vars []*local
		vals []expr
		body *block
		base int // first slot of the iterator, its state and the control variable
		line int
	}
	localFuncStmt struct {
		v  *local
		fn *function
	}
	returnStmt struct{ vals []expr }
	breakStmt  struct{}
)

// block is a list of statements. The run is charged for it each time it is executed.
type block struct {
	stmts []stmt
	cost  int64
}

// local is a local variable.
type local struct {
	name     string
	slot     int
	captured bool
}

// function is a function in the syntax tree.
type function struct {
	outer   *function
	scopes  []*scope
	active  []*local
	ups     []upvalue
	params  []*local
	dots    bool
	body    *block
	slots   int // needed in a frame
	used    int // in the current scope
	line    int
	deepest int // nesting of its expressions and statements
}

type scope struct {
	active, used int
	loop         bool
}

// upvalue locates a captured variable, either in the enclosing frame or in that frame's closure.
type upvalue struct {
	name  string
	local *local
	index int
}

// Limits of a function in Lua 5.1.
const (
	maxLocals   = 200
	maxUpvalues = 60
	maxNesting  = 200
)
