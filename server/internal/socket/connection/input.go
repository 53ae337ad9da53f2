package connection

import (
	"bytes"
	"slices"
	"sync"

	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/words"
)

const (
	// SmallBuffer is how much a connection reads at once, in bytes. Longer requests are delivered in parts.
	SmallBuffer = 16 << 10
	largeBuffer = 256 << 10
	// parserBuffer is what redcon reads at once.
	parserBuffer = 4 << 10
	// parsedMax is the longest request, in bytes, that redcon gets to see: see setAside.
	parsedMax = parserBuffer
	// RunMax bounds the bytes of adjacent requests that share a placeholder.
	RunMax = 64 << 10
	// optionsSlack is left behind a long value for the options that may follow it, so that they cause no copy.
	optionsSlack = 64
	// largeCharge is the memory of a pipeline that fills a large buffer: redcon copies the requests, and each becomes a
	// call.
	largeCharge = 3 * largeBuffer
	// wordBytes is the memory of a parsed argument, without its text.
	wordBytes = 48
)

// placeholder is what redcon gets in place of a long request, or of a long run of requests. Clients can't send it,
// since a length must not begin with a zero.
const placeholder = "*1\r\n$00\r\n\r\n"

var (
	smallBuffers = sync.Pool{New: func() any { return new([SmallBuffer]byte) }}
	largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}
)

// Input is the reading side of a Conn. It delivers well-formed requests only, as RESP arrays: it enforces
// Redis's protocol rules, splits inline commands, drops empty requests, and rejects what is too large before
// that is stored. The requests before a violation are answered first: the error is sent at the next Read.
//
// It also makes up for how redcon's reader works:
//   - The reader parses an unfinished request again from its start at each Read, in a buffer that doubles and is
//     never freed, and then copies it. So it gets whole requests only, and of a long one a placeholder: see TakeLong.
//   - The reader allocates twice for each request. So a deep pipeline is replaced by placeholders too.
//   - The reader takes 4 KiB at a time. The Input reads more, and More tells the session that the pipeline continues,
//     so that it executes the whole pipeline at once.
//
// An idle connection holds no buffer.
type Input struct {
	// Unauthenticated is set if the client has yet to log in. Its requests are delivered one at a time, since each
	// may be the login, and have lower limits.
	Unauthenticated bool

	source source
	share  *Share
	limits *Limits

	scanner scanner
	pooled  any    // the pool's value for buffer
	buffer  []byte // buffer[next:scanned] was scanned, buffer[scanned:end] was not
	next    int
	scanned int
	end     int
	inline  []byte   // the rest of a translated inline command; goes before buffer
	found   bool     // inline, or buffer[next:scanned], is the rest of a whole request
	long    [][]byte // the requests that were replaced by placeholders
	full    bool     // the last read from the socket filled the buffer
	deep    bool     // the last pipeline filled the parser's buffer
	invalid string   // the protocol violation that comes after the requests found so far

	// Bytes charged to the budget.
	reserved int64 // for the present request
	unpaid   int64 // for requests that were handed on and may not be executed yet
	copies   int64 // for their copies
	spare    int64 // for a large buffer

	requests int // whole requests handed on since the connection was opened
}

// More reports whether a further request was received whole, so that Read will not wait.
func (in *Input) More() bool { return in.found }

// Requests returns how many whole requests were delivered since the connection was opened. A placeholder counts as
// one.
func (in *Input) Requests() int { return in.requests }

// Unread puts back bytes that were read from Conn.Socket. Nothing else may have been received meanwhile.
func (in *Input) Unread(b []byte) {
	if len(b) > SmallBuffer {
		in.buffer = bytes.Clone(b)
		in.end = len(b)
	} else if len(b) > 0 {
		in.acquire(SmallBuffer)
		in.end = copy(in.buffer, b)
	}
}

// protocolError is the text of a protocol violation.
type protocolError string

func (e protocolError) Error() string { return string(e) }

// expectsWait reports whether everything received was delivered, and the socket probably has nothing more.
func (in *Input) expectsWait() bool { return in.isEmpty() && (!in.deep || !in.full) }

// read delivers requests. It returns a protocolError once the requests before a violation were delivered.
func (in *Input) read(p []byte) (int, error) {
	if in.isEmpty() && !in.deep {
		if n, err := in.readInto(p); n > 0 || err != nil {
			return n, err
		}
	}
	for {
		n, err := in.take(p)
		if n > 0 || err != nil {
			return n, err
		}
		if in.invalid != "" {
			return 0, protocolError(in.invalid)
		}
		if err := in.fill(); err != nil {
			return 0, err
		}
	}
}

// isEmpty reports whether everything received was delivered.
func (in *Input) isEmpty() bool {
	return !in.found && in.next == in.end && in.invalid == "" && in.scanner.refusal == ""
}

// readInto is the fast path for pipelines that arrive complete, which it reads directly into p. Anything other than
// complete arrays is moved to the buffer. It returns 0 if nothing can be delivered yet.
func (in *Input) readInto(p []byte) (int, error) {
	n, err := in.receive(p)
	if err != nil {
		return 0, err
	}
	in.deep = n == len(p)
	done := 0
	for done < n && p[done] == '*' && (done == 0 || !in.Unauthenticated) {
		size, v := in.scanner.scan(p[done:n], in.bounds())
		if v == broken {
			in.invalid = in.scanner.violation
			return done, nil
		}
		if v == needMore {
			in.scanned = n - done
			break
		}
		if v == empty {
			copy(p[done:], p[done+size:n])
			n -= size
			continue
		}
		done += size
		in.requests++
	}
	if done < n {
		in.acquire(SmallBuffer)
		in.end = copy(in.buffer, p[done:n])
		if in.scanner.refusal != "" {
			in.skip()
		}
	}
	if done > 0 {
		in.lookAhead()
	}
	return done, nil
}

// take delivers what has been received.
func (in *Input) take(p []byte) (n int, err error) {
	if !in.find() && in.isLong() {
		if err := in.gather(); err != nil {
			return 0, err
		}
	}
	for in.find() {
		rest := in.inline
		if rest == nil {
			rest = in.buffer[in.next:in.scanned]
		}
		if n > 0 && len(rest) > len(p)-n {
			return n, nil
		}
		k := copy(p[n:], rest)
		n += k
		if in.inline != nil {
			in.inline = in.inline[k:]
		} else {
			in.next += k
		}
		if k < len(rest) {
			return n, nil
		}
		in.finishRequest()
		if in.Unauthenticated || in.HasLong() { // one run at a time lets the session bound its pipeline
			in.lookAhead()
			return n, nil
		}
	}
	return n, nil
}

// finishRequest notes that a request was delivered to its end.
func (in *Input) finishRequest() {
	in.inline = nil
	in.found = false
	in.requests++
	in.unpaid += in.reserved
	in.reserved = 0
}

// charge reserves memory for the current request's known size, plus the given number of parsed arguments. It returns
// false if the request cannot be received.
func (in *Input) charge(words int64) bool {
	need := in.scanner.size + in.scanner.body + words*wordBytes
	if need <= in.reserved || in.invalid != "" {
		return in.invalid == ""
	}
	if !in.share.Take(Requests, need-in.reserved) {
		in.scanner.refusal = TooBusy
		in.skip()
		return false
	}
	in.reserved = need
	return true
}

// TryCharge asks the budget for n bytes that will be read from Conn.Socket, without waiting. Executed gives them back.
func (in *Input) TryCharge(n int) bool {
	if !in.share.TakeSpare(Requests, int64(n)) {
		return false
	}
	in.unpaid += int64(n)
	return true
}

// TryChargeCopies asks the budget for n bytes for the copies of a write, without waiting. Executed gives them back.
func (in *Input) TryChargeCopies(n int64) bool {
	if n > 0 && !in.share.TryTake(Copies, n) {
		return false
	}
	in.copies += n
	return true
}

// skip drops what was received of a request that will not be executed.
func (in *Input) skip() {
	in.next = in.scanned
	in.share.Give(Requests, in.reserved)
	in.reserved = 0
}

// Executed releases the memory of the requests that were delivered.
func (in *Input) Executed() {
	in.share.Give(Requests, in.unpaid)
	in.share.Give(Copies, in.copies)
	in.unpaid = 0
	in.copies = 0
}

// isLong reports whether the buffer can't or should not hold the current request.
func (in *Input) isLong() bool {
	return in.next < in.end && in.buffer[in.next] == '*' && in.invalid == "" &&
		(in.end-in.next >= SmallBuffer || in.scanner.body > SmallBuffer)
}

// gather reads the rest of a long request into a dedicated buffer, unless the request proves invalid.
func (in *Input) gather() error {
	words := in.scanner.words
	if !in.charge(words) {
		return nil
	}
	request := newRequestBuffer(in.scanned - in.next + int(in.scanner.body) + optionsSlack)
	for {
		request = append(request, in.buffer[in.next:in.scanned]...)
		in.next = in.scanned
		if in.found {
			in.setAside(request)
			return nil
		}
		if !in.charge(words) {
			return nil
		}
		body := int(in.scanner.body)
		if body < SmallBuffer {
			if err := in.fill(); err != nil {
				return err
			}
			in.scan()
			if in.scanner.refusal != "" || in.inline != nil { // it has turned out to be too large
				return nil
			}
			continue
		}
		request = slices.Grow(request, body)
		n, err := in.receive(request[len(request) : len(request)+body])
		if err != nil {
			return err
		}
		request = request[:len(request)+n]
		_, v := in.scanner.scan(request[len(request)-n:], in.bounds())
		in.found = v == whole
	}
}

// setAside keeps a request for TakeLong, and delivers the placeholder.
func (in *Input) setAside(request []byte) {
	in.long = append(in.long, request)
	in.inline = []byte(placeholder)
}

// HasLong reports whether there are requests for TakeLong.
func (in *Input) HasLong() bool { return len(in.long) > 0 }

// TakeLong returns the input that a placeholder stands for, or nil if raw is not a placeholder. It must be called once
// per request, in order. For a rejected request it returns the error text, which never starts with an asterisk.
func (in *Input) TakeLong(raw []byte) []byte {
	if string(raw) != placeholder {
		return nil
	}
	request := in.long[0]
	in.long = slices.Delete(in.long, 0, 1)
	if len(in.long) == 0 {
		in.long = nil
	}
	return request
}

// find looks for the end of the next request in the buffer and reports whether there is one.
func (in *Input) find() bool {
	for !in.found && in.scanned < in.end && in.invalid == "" {
		if in.scanner.refusal != "" || in.buffer[in.next] == '*' {
			in.scan()
			in.extendRun()
		} else if !in.findLine() {
			return false
		}
		if len(in.inline) > parsedMax {
			in.setAside(in.inline)
		} else if in.found && in.scanned-in.next > parsedMax {
			in.setAside(append(newRequestBuffer(in.scanned-in.next), in.buffer[in.next:in.scanned]...))
			in.next = in.scanned
		}
	}
	return in.found
}

// extendRun adds the requests that follow the one just found, as far as ScanSimple accepts all of them.
func (in *Input) extendRun() {
	if !in.found || in.inline != nil || in.Unauthenticated || in.end-in.next <= parsedMax {
		return
	}
	rest := in.buffer[in.next:min(in.end, in.next+RunMax)]
	size, count := 0, 0
	for ; size < len(rest) && rest[size] == '*'; count++ {
		n := ScanSimple(rest[size:], nil)
		if n == 0 {
			break
		}
		size += n
	}
	in.scanned = max(in.scanned, in.next+size)
	if size <= parsedMax { // redcon gets to see each of them
		in.requests += max(count-1, 0)
	}
}

// scan scans what was received of a request.
func (in *Input) scan() {
	n, v := in.scanner.scan(in.buffer[in.scanned:in.end], in.bounds())
	in.scanned += n
	refusal := in.scanner.refusal
	if refusal != "" {
		in.skip()
	}
	switch {
	case v == whole && refusal != "":
		in.scanner.refusal = ""
		in.found = true
		in.setAside([]byte(refusal))
	case v == whole:
		in.found = true
	case v == empty:
		in.next = in.scanned
	case v == broken:
		in.invalid = in.scanner.violation
	}
}

// findLine looks for the end of an inline command and translates it; blank lines are dropped. It reports
// whether there was a line.
func (in *Input) findLine() bool {
	at := bytes.IndexByte(in.buffer[in.scanned:in.end], '\n')
	if at < 0 {
		in.scanned = in.end
		if in.end-in.next > lineBytesMax {
			in.invalid = "too big inline request"
		}
		return false
	}
	line := in.buffer[in.next : in.scanned+at]
	in.next = in.scanned + at + 1
	in.scanned = in.next
	if len(line) > lineBytesMax+1 {
		in.invalid = "too big inline request"
		return false
	}
	call, ok := words.Split(bytes.TrimSuffix(line, []byte{'\r'}))
	if !ok {
		in.invalid = "unbalanced quotes in request"
		return false
	}
	if len(call) > 0 {
		in.inline = resp.AppendCommand(nil, call[0], call[1:]...)
		in.found = true
	}
	return true
}

// lookAhead finds out whether there is a further request, for More.
func (in *Input) lookAhead() {
	if !in.Unauthenticated {
		in.find()
	}
}

func (in *Input) bounds() bounds { return bounds{in.limits.BulkMax.Load(), in.Unauthenticated} }

// fill reads from the socket into the buffer. Full reads make the buffer larger, up to a limit.
func (in *Input) fill() error {
	fresh := in.next == in.end
	if fresh {
		in.next = 0
		in.scanned = 0
		in.end = 0
	}
	switch {
	case len(in.buffer) == 0, fresh && !in.full && len(in.buffer) > SmallBuffer:
		in.acquire(SmallBuffer)
	case len(in.buffer) < largeBuffer && (in.full || in.end == len(in.buffer)) && in.chargeLarge():
		in.acquire(largeBuffer)
	case in.end == len(in.buffer):
		in.scanned -= in.next
		in.end = copy(in.buffer, in.buffer[in.next:in.end])
		in.next = 0
	}
	n, err := in.receive(in.buffer[in.end:])
	in.end += n
	in.full = in.end == len(in.buffer)
	if fresh {
		in.deep = n > parserBuffer
	}
	return err
}

// chargeLarge reserves memory for a large buffer. The charge is forced only if an inline command fills the current one.
func (in *Input) chargeLarge() bool {
	if in.end-in.next == len(in.buffer) {
		in.share.Force(Requests, largeCharge)
	} else if !in.share.TakeSpare(Requests, largeCharge) {
		return false
	}
	in.spare = largeCharge
	return true
}

// acquire switches to a buffer of the given size, carrying over the undelivered bytes.
func (in *Input) acquire(size int) {
	old, from := in.buffer, in.pooled
	if size == SmallBuffer {
		b := smallBuffers.Get().(*[SmallBuffer]byte)
		in.pooled, in.buffer = b, b[:]
	} else {
		b := largeBuffers.Get().(*[largeBuffer]byte)
		in.pooled, in.buffer = b, b[:]
	}
	in.scanned -= in.next
	in.end = copy(in.buffer, old[in.next:in.end])
	in.next = 0
	in.giveBack(from)
}

// release gives the buffer back. It has to be empty.
func (in *Input) release() {
	in.giveBack(in.pooled)
	in.pooled = nil
	in.buffer = nil
	in.next = 0
	in.scanned = 0
	in.end = 0
}

func (in *Input) giveBack(pooled any) {
	switch b := pooled.(type) {
	case *[SmallBuffer]byte:
		smallBuffers.Put(b)
	case *[largeBuffer]byte:
		largeBuffers.Put(b)
		in.share.Give(Requests, in.spare)
		in.spare = 0
	}
}

// receive reads from the backlog, or else from the socket.
func (in *Input) receive(p []byte) (int, error) {
	if in.source.hasBacklog() {
		return in.source.readBacklog(p)
	}
	n, err := in.source.conn.Read(p)
	in.source.count(n)
	if in.reserved+in.spare > 0 {
		in.share.Moved()
	}
	return n, err
}

// free releases all memory.
func (in *Input) free() {
	in.release()
	in.Executed()
	in.skip()
	for in.source.hasBacklog() {
		in.source.dropPiece(0)
	}
}
