package script

import (
	"fmt"
	"math"
	"unsafe"

	"redoubt/internal/redis/resp"
)

// run is a run of a script, with the memory that the next one reuses.
type run struct {
	state
	main   thread
	spares spares
	// building are tables that Go functions fill: nothing else refers to them yet.
	building []*table
}

// state holds a run's budget and all its other state, except for Lua variables.
type state struct {
	host       Host
	env        *environment
	fuel       int64 // instructions until Stop is called again
	left       int64 // rest of the budget, without fuel
	limits     Limits
	stop       func(more int64) error
	large      func()
	used       *int64 // see Options
	replyProto int    // see Options
	dropsReply *bool  // see Options
	wrapInts   bool   // see Options
	keys       value  // the globals of EVAL
	argv       value
	proto      int // RESP version of the commands' replies
	random     uint64
	lastID     uint64
	json       *jsonConfig
	nested     int // nested calls from Go into Lua
	depth      int // Lua call depth over all threads, since waiting threads keep their stacks
	threads    []*thread
	memory     memory
	loading    *loading
	aborted    *abort
}

// fuelStep is the number of instructions between calls of Stop.
const fuelStep = 1 << 14

// StopInterval is about the number of instructions between two calls of Options.Stop.
const StopInterval = fuelStep

// Bounds of recursion, as in Lua 5.1.
const (
	maxNested = 200
	maxDepth  = 20000
)

// abort is the panic that ends a run. Scripts cannot catch it.
type abort struct{ reply resp.Reply }

// luaError is the panic of a Lua error, with the position where it was raised.
type luaError struct {
	v      value
	source string
	line   int
	placed bool
}

// charge subtracts n instructions from the budget.
func (r *run) charge(n int64) {
	r.fuel -= n
	if r.fuel < 0 {
		r.refuel()
	}
}

// chargeBytes charges for reading or copying n bytes.
func (r *run) chargeBytes(n int) { r.charge(int64(n) / bytesPerUnit) }

// chargeSlots charges for reading or copying n slots of a table.
func (r *run) chargeSlots(n int) { r.charge(int64(n) / placesPerUnit) }

// longText is the length above which a run is charged for comparing or reading a string, and not only for creating it.
const longText = 64

// pay charges for comparing or reading a value if it is a long string.
func (r *run) pay(v value) {
	if s, ok := v.o.(*str); ok && len(s.s) > longText {
		r.chargeBytes(len(s.s))
	}
}

// payNumeral charges for parsing a string as a number, which is slow for many digits and for numbers near zero.
func (r *run) payNumeral(v value, n float64) {
	if s := v.str(); s != nil {
		r.payDigits(len(s.s), n)
	}
}

func (r *run) payDigits(length int, n float64) {
	cost := int64(numeralCost)
	if length > 19 {
		cost += int64(length)
	}
	if n != 0 && math.Abs(n) < 1e-290 {
		cost += 1000
	}
	r.charge(cost)
}

// Prices of calls and of stacks, in instructions.
const (
	bytesPerUnit  = 16
	placesPerUnit = 4
	raiseCost     = 16
	levelCost     = 32 // of the stack of a coroutine
	numeralCost   = 4  // of a number that becomes a text, beside that
	nativeCost    = 4
	callbackCost  = 8
)

// IsLimit reports whether cause means that a script exceeded its Limits.
func IsLimit(cause resp.Cause) bool {
	return cause == resp.CauseScriptWork || cause == resp.CauseScriptMemory
}

// exceed ends a run that has reached one of its Limits.
func (r *run) exceed(cause resp.Cause, limit int64, unit string) {
	r.abort(resp.NewFailure(cause, fmt.Sprintf("ERR script exceeded its limit of %d %s", limit, unit)))
}

func (r *run) refuel() {
	if r.aborted != nil {
		panic(r.aborted)
	}
	if r.spares.open && r.spent() > fuelStep {
		r.spares.close()
	}
	r.checkStop(0)
	r.boundMemory(0)
	need := -r.fuel
	if r.left < need {
		r.exceed(resp.CauseScriptWork, r.limits.Instructions, "instructions")
	}
	step := min(r.left, max(need, fuelStep))
	r.left -= step
	r.fuel += step
}

// checkStop ends the run if Options.Stop returns an error. more is the size of an upcoming allocation.
func (r *run) checkStop(more int64) {
	if r.stop != nil {
		if err := r.stop(more); err != nil {
			r.abort(resp.NewError(err.Error()))
		}
	}
}

// reserveMin is the size threshold below which allocations need no reservation.
const reserveMin = 4 << 20

// reserve asks for the memory of a large string or table.
func (r *run) reserve(bytes int) {
	if bytes >= reserveMin {
		r.boundMemory(int64(bytes))
		r.checkStop(int64(bytes))
	}
}

func (r *run) abort(reply resp.Reply) {
	r.aborted = &abort{reply: reply}
	panic(r.aborted)
}

func (r *run) id() uint64 {
	r.lastID++
	return r.lastID
}

func (r *run) newTable(array, hash int) *table {
	r.charge(tableCost)
	t := r.spares.tables.take(r.spares.open)
	t.id = r.id()
	if array > 0 || hash > 0 {
		t.resize(r, array, hash)
	}
	return t
}

// newString returns a new string. It charges for it and checks its length.
func (r *run) newString(s string) value {
	r.checkLength(len(s))
	r.chargeBytes(len(s))
	return r.text(s)
}

func (r *run) checkLength(n int) {
	if int64(n) > r.limits.StringBytes {
		r.exceed(resp.CauseScriptWork, r.limits.StringBytes, "bytes for a string")
	}
}

// thread is a coroutine, or the main thread.
type thread struct {
	r       *run
	frame   *frame
	root    frame
	buf     []value // results of the last call
	tail    []value // arguments of the call that replaces a function
	stack   []value
	top     int
	highest int       // high-water mark of top
	full    [][]value // see below
	nested  int       // nested calls from Go into Lua in this thread
	depth   int       // calls of Lua in this thread
	id      uint64
	co      *coroutine // nil in the main thread
}

// frame is a running Lua function, or a Go function that has called a Lua function.
type frame struct {
	th    *thread
	r     *run
	outer *frame
	inner *frame // kept for the next call
	activation
}

// activation is the part of a frame that belongs to one call.
type activation struct {
	cl      *closure // nil for a Go function
	regs    []value
	varargs []value
	ret     []value
	site    *site // current source position
	tailFn  *closure
	tail    bool // it has replaced its caller
}

// site is a position in the source, with the name of the function that is called there.
type site struct {
	line      int
	name      string
	method    bool
	statement bool // the results of the call are dropped
}

func (r *run) newThread() *thread {
	th := &thread{r: r, id: r.id()}
	th.root = frame{th: th, r: r}
	th.frame = &th.root
	return th
}

// below returns the in-use stack segments beneath the current one. After a return, previously full segments may no
// longer be beneath it.
func (th *thread) below() [][]value {
	for i, part := range th.full {
		if unsafe.SliceData(part) == unsafe.SliceData(th.stack) {
			clear(th.full[i:])
			th.full = th.full[:i]
			break
		}
	}
	return th.full
}

// alloc allocates n values on the stack. The caller has to restore stack and top.
func (th *thread) alloc(n int) []value {
	if th.top+n > len(th.stack) {
		th.full = append(th.below(), th.stack[:th.top])
		th.stack = make([]value, max(2*len(th.stack), n, 64))
		th.top = 0
	}
	s := th.stack[th.top : th.top+n : th.top+n]
	th.top += n
	th.highest = max(th.highest, th.top)
	clear(s)
	return s
}

func (th *thread) push(cl *closure) *frame {
	f := th.frame.inner
	if f == nil {
		f = &frame{th: th, r: th.r, outer: th.frame}
		th.frame.inner = f
	}
	f.cl = cl
	f.site = nil
	f.tail = false
	th.frame = f
	return f
}

// callLua calls a Lua function. The results are valid until the next call.
func (th *thread) callLua(cl *closure, args []value) []value {
	stack, top := th.stack, th.top
	tail := false
	for {
		p := cl.proto
		if th.r.depth+p.weight > maxDepth {
			th.fail("stack overflow")
		}
		th.r.depth += p.weight
		th.depth += p.weight
		if th.co != nil && th.depth > th.co.deepest { // its stack grows, and stays as large
			th.r.charge(int64(th.depth-th.co.deepest) * levelCost)
			th.co.deepest = th.depth
		}
		regs := th.alloc(p.slots)
		copy(regs[:p.params], args)
		th.r.charge(2 * int64(len(p.cells)))
		for _, slot := range p.cells {
			regs[slot] = th.r.newCell(regs[slot])
		}
		var rest []value
		if p.dots && len(args) > p.params {
			rest = th.alloc(len(args) - p.params)
			th.r.charge(2 * int64(len(rest)))
			copy(rest, args[p.params:])
		}
		f := th.push(cl)
		f.regs = regs
		f.varargs = rest
		f.tail = tail
		s := p.body(f)
		ret := f.ret
		f.ret = nil
		th.frame = f.outer
		th.stack = stack
		th.top = top
		th.r.depth -= p.weight
		th.depth -= p.weight
		switch s {
		case tailed:
			cl = f.tailFn
			args = th.tail
			tail = true
			continue
		case returned:
			return ret
		}
		return nil
	}
}

// call calls a function, or a value with the metamethod __call.
func (th *thread) call(fn value, args []value, e expr) []value {
	switch x := fn.o.(type) {
	case *closure:
		return th.callLua(x, args)
	case *native:
		return th.callNative(x, args)
	}
	handler := th.metamethod(fn, "__call")
	if !handler.isFunction() {
		th.typeError("call", fn, e)
	}
	all := make([]value, 0, len(args)+1)
	return th.call(handler, append(append(all, fn), args...), nil)
}

// callNative calls a Go function. It charges for string arguments, since most functions read them as a whole.
func (th *thread) callNative(x *native, args []value) []value {
	th.r.charge(nativeCost)
	if !x.lean {
		for i := range args {
			th.r.pay(args[i])
		}
	}
	return x.fn(th, args)
}

// callback calls a function from Go. Lua 5.1 limits the depth of such calls.
func (th *thread) callback(fn value, args ...value) []value {
	th.enterGo()
	ret := th.call(fn, args, nil)
	th.leaveGo()
	return ret
}

func (th *thread) enterGo() {
	if th.r.nested >= maxNested {
		th.fail("C stack overflow")
	}
	th.r.charge(callbackCost)
	th.r.nested++
	th.nested++
	th.push(nil)
}

func (th *thread) leaveGo() {
	th.r.nested--
	th.nested--
	th.frame = th.frame.outer
}

// handle calls a metamethod and returns its first result.
func (th *thread) handle(fn value, args ...value) value {
	if th.r.nested >= maxNested {
		th.fail("C stack overflow")
	}
	th.r.nested++
	th.nested++
	v := first(th.call(fn, args, nil))
	th.r.nested--
	th.nested--
	return v
}

func first(values []value) value {
	if len(values) == 0 {
		return nilValue
	}
	return values[0]
}

// ret puts results into the buffer.
func (th *thread) ret(values ...value) []value {
	if len(values) == 1 { // without a call of memmove
		th.buf = append(th.buf[:0], values[0])
		return th.buf
	}
	th.buf = append(th.buf[:0], values...)
	return th.buf
}

// savepoint is the state of a thread that is restored when an error is caught.
type savepoint struct {
	frame                *frame
	stack                []value
	top                  int
	nested, inRun, depth int
}

func (th *thread) save() savepoint {
	return savepoint{th.frame, th.stack, th.top, th.nested, th.r.nested, th.depth}
}

func (th *thread) restore(s savepoint) {
	th.frame = s.frame
	th.stack = s.stack
	th.top = s.top
	th.nested = s.nested
	th.r.nested = s.inRun
	th.r.building = th.r.building[:0] // the functions that fill tables call no others
	th.r.depth -= th.depth - s.depth
	th.depth = s.depth
}

// try calls fn from Go and catches its errors. handler is called before the stack is unwound.
func (th *thread) try(fn value, args []value, handler func(*luaError)) (ret []value, failure *luaError) {
	s := th.save()
	defer func() {
		r := recover()
		if r == nil {
			return
		}
		e, ok := r.(*luaError)
		if !ok {
			panic(r)
		}
		if handler != nil {
			handler(e)
		}
		th.restore(s)
		ret, failure = nil, e
	}()
	th.enterGo()
	ret = th.call(fn, args, nil)
	th.leaveGo()
	return ret, nil
}
