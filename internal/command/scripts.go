package command

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command/census"
	"redoubt/internal/command/running"
	"redoubt/internal/redis/resp"
	"redoubt/internal/script"
	"redoubt/internal/shard"
)

// Scripts holds a node's compiled and currently running scripts and functions. It never affects the replicated state.
type Scripts struct {
	mu        sync.RWMutex
	bySHA     map[[shaBytes]byte]*program
	byText    map[string]*program
	libraries map[string]*library
	bytes     int // of the source of all programs

	records shard.RecordCache

	running.Scripts
	Census census.Taker
}

// Outside holds the process-level hooks used for script limits and logging.
type Outside = running.Outside

const (
	shaBytes = 20
	// loadInstructions bounds the instructions that a library runs to register its functions.
	loadInstructions = 5_000_000
	// Bounds of the cache of compiled programs.
	programsMax     = 2000
	programsByteMax = 4 << 20 // of source; a compiled program takes about a hundred times as much
)

// program is a compiled script.
type program struct {
	*script.Program
	sha    [shaBytes]byte
	name   string // sha in hexadecimal digits
	text   string
	stored atomic.Bool // it was in the state in its last run

	publishes bool // see namesPublish
}

// library is a compiled library.
type library struct {
	*script.Library
	text    []byte
	version uint32 // of the cluster, which determines the globals that the functions have captured

	publishes bool // see namesPublish
}

// errAborted is the reply in a read that was aborted, for example because it needs the log. No client gets it.
var errAborted = resp.NewError("ERR the script has to run again")

// errMayNotBlock means that a non-blocking read has deferred work until it is rerun: see fsm.Txn.MayBlock.
var errMayNotBlock = errors.New("the script has to be compiled")

func newScripts() *Scripts {
	return &Scripts{
		bySHA:     map[[shaBytes]byte]*program{},
		byText:    map[string]*program{},
		libraries: map[string]*library{},
	}
}

// Scripts returns the node-local script state.
func (t *Table) Scripts() *Scripts { return t.scripts }

// known returns a compiled script by its source or its SHA-1, or nil if it is not in the cache.
func (s *Scripts) known(text []byte, sha *[shaBytes]byte) *program {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if sha != nil {
		return s.bySHA[*sha]
	}
	return s.byText[string(text)]
}

// compiled returns the program for a script from the cache, or compiles the script and adds it to the cache.
func (s *Scripts) compiled(tx *fsm.Txn, text []byte, sha [shaBytes]byte) (*program, error) {
	if p := s.known(nil, &sha); p != nil {
		return p, nil
	}
	if !tx.MayBlock() {
		return nil, errMayNotBlock
	}
	compiled, err := compileScript(text)
	if err != nil {
		return nil, err
	}
	p := &program{Program: compiled, sha: sha, name: hexSHA(sha), text: string(text), publishes: namesPublish(text)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += len(text)
	if s.bytes > programsByteMax || len(s.bySHA) >= programsMax {
		clear(s.bySHA)
		clear(s.byText)
		s.bytes = len(text)
	}
	s.bySHA[sha] = p
	s.byText[p.text] = p
	return p, nil
}

// load returns a compiled library, whose source is in the state.
func (s *Scripts) load(tx *fsm.Txn, name string, text []byte) (*library, error) {
	s.mu.RLock()
	l := s.libraries[name]
	s.mu.RUnlock()
	if l != nil && l.version == tx.Version() && bytes.Equal(l.text, text) {
		return l, nil
	}
	if !tx.MayBlock() {
		return nil, errMayNotBlock
	}
	compiled, err := loadLibrary(text, tx.Version())
	if err != nil {
		return nil, err
	}
	l = &library{
		Library:   compiled,
		text:      bytes.Clone(text),
		version:   tx.Version(),
		publishes: namesPublish(text),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.libraries) >= programsMax {
		clear(s.libraries)
	}
	s.libraries[name] = l
	return l, nil
}

// FindsScripts reports whether the reply to a call depends on which scripts are stored.
func FindsScripts(c fsm.Call) bool {
	return isOption(c.Args[0], "EVALSHA") || isOption(c.Args[0], "EVALSHA_RO") || isOption(c.Args[0], "SCRIPT")
}

// Remember returns the call that stores the script of an EVAL that was run as a read, so that EVALSHA finds
// it. ok is false if it is stored already.
func (s *Scripts) Remember(args [][]byte) (call fsm.Call, ok bool) {
	if len(args) < 2 || !isOption(args[0], "EVAL") && !isOption(args[0], "EVAL_RO") {
		return fsm.Call{}, false
	}
	p := s.known(args[1], nil)
	if p == nil || p.stored.Load() {
		return fsm.Call{}, false
	}
	return RememberCall(args[1]), true
}

// IsEvalRO reports whether c is an EVAL_RO call, which cannot store its script even when it is logged between writes.
func IsEvalRO(c fsm.Call) bool { return c.Script && c.Read && isOption(c.Args[0], "EVAL_RO") }

// RememberAhead returns calls that store any new EVAL_RO scripts that later calls in the batch may look up.
func (s *Scripts) RememberAhead(calls []fsm.Call) (store []fsm.Call) {
	if !slices.ContainsFunc(calls, IsEvalRO) {
		return nil
	}
	sought := false
	for _, c := range slices.Backward(calls) {
		sought = sought || FindsScripts(c)
		if !sought || !IsEvalRO(c) {
			continue
		}
		p := s.known(c.Args[1], nil)
		if p == nil || !p.stored.Load() {
			store = append(store, RememberCall(c.Args[1]))
		}
	}
	return store
}

// RememberScript is the internal command that stores a script that ran as a read. Nothing else about such a script is
// logged, however often it runs.
const RememberScript = "REMEMBERSCRIPT"

// RememberCall returns the call that stores a script as EVAL does.
func RememberCall(text []byte) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte(RememberScript), text}}
}

// compileScript compiles a script. A panic of the compiler is a bug that occurs on all nodes alike, before
// anything was written: it becomes an error, so that it does not stop all nodes. loadLibrary does the same.
func compileScript(text []byte) (p *script.Program, err error) {
	defer asError(&err)
	return script.Compile(text)
}

func loadLibrary(text []byte, version uint32) (l *script.Library, err error) {
	defer asError(&err)
	l, err = script.Load(text, script.Options{
		Limits:      script.Limits{Instructions: loadInstructions},
		ValkeyNames: version >= gate.ValkeyNames,
	})
	if err != nil && version < gate.Causes {
		err = decodeLoadLimit(err)
	}
	if errors.Is(err, script.ErrLimit) {
		err = errors.New("FUNCTION LOAD timeout")
	}
	return l, err
}

func asError(err *error) {
	if r := recover(); r != nil {
		*err = errors.New("internal error: this script can't be compiled")
	}
}
