package connection

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"time"

	"redoubt/internal/words"
)

const (
	// SmallBuffer is how much a connection reads at once, in bytes. Longer requests are handed on in parts.
	SmallBuffer = 16 << 10
	largeBuffer = 256 << 10
	// parserBuffer is what redcon reads at once.
	parserBuffer = 4 << 10
	// parsedMax is the longest request, in bytes, that redcon gets to see: see setAside.
	parsedMax = SmallBuffer
	// optionsRoom is left behind a long value for the options that may follow it, so that they cause no copy.
	optionsRoom = 64
	// lingerMax is how long a refused client may go on sending before it is cut off.
	lingerMax = 5 * time.Second
)

// standIn is what redcon gets in place of a long request. Clients can't send it, since a length must not begin
// with a zero.
const standIn = "*1\r\n$00\r\n\r\n"

var (
	smallBuffers = sync.Pool{New: func() any { return new([SmallBuffer]byte) }}
	largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}
)

// input is the reading side of a Conn. It hands on well-formed requests only, as RESP arrays: it enforces
// Redis's protocol rules, splits inline commands, drops empty requests, and refuses what is too large before
// that is stored. The requests before a violation are answered first: the error is sent at the next Read.
//
// It also makes up for how redcon's reader works:
//   - The reader parses an unfinished request again from its start at each Read, in a buffer that doubles and is
//     never freed, and then copies it. So it gets whole requests only, and of a long one a stand-in: see TakeLong.
//   - The reader takes 4 KiB at a time. The input reads more, and More tells the session that the pipeline
//     goes on, so that it executes the whole pipeline at once.
//
// An idle connection holds no buffer.
type input struct {
	scanner scanner
	pooled  any    // the pool's value for buffer
	buffer  []byte // buffer[next:scanned] was looked at, buffer[scanned:end] was not
	next    int
	scanned int
	end     int
	inline  []byte   // the rest of a translated inline command; goes before buffer
	found   bool     // inline, or buffer[next:scanned], is the rest of a whole request
	long    [][]byte // the requests that stand-ins were handed on for
	full    bool     // the last read from the socket filled the buffer
	deep    bool     // the last pipeline was more than the parser takes at once
	invalid string   // the violation of the protocol that comes after the requests found so far

	charged int64 // bytes that the budget gave for the present request
	unpaid  int64 // bytes of requests that were handed on and may not be executed yet

	requests int // whole requests handed on since the connection was opened
}

// More reports whether a further request was received whole, so that Read will not wait.
func (c *Conn) More() bool { return c.found }

// Requests returns how many whole requests were handed on since the connection was opened.
func (c *Conn) Requests() int { return c.requests }

// Unread puts back bytes that were read from Socket. Nothing else may have been received meanwhile.
func (c *Conn) Unread(b []byte) {
	if len(b) > SmallBuffer {
		c.buffer, c.end = bytes.Clone(b), len(b)
	} else if len(b) > 0 {
		c.acquire(SmallBuffer)
		c.end = copy(c.buffer, b)
	}
}

func (c *Conn) read(p []byte) (int, error) {
	if c.isEmpty() && (!c.deep || !c.full) { // otherwise the socket probably has more
		c.release()
		if c.BeforeWait != nil {
			c.BeforeWait()
		}
		if c.phase.Store(reading); c.ending.Load() {
			return 0, net.ErrClosed
		}
	}
	if c.isEmpty() && !c.deep {
		if n, err := c.readInto(p); n > 0 || err != nil {
			return n, err
		}
	}
	for {
		n, err := c.take(p)
		if n > 0 || err != nil {
			return n, err
		}
		if c.invalid != "" {
			return 0, c.reject(p)
		}
		if err := c.fill(); err != nil {
			return 0, err
		}
	}
}

// isEmpty reports whether everything received was handed on.
func (c *Conn) isEmpty() bool {
	return !c.found && c.next == c.end && c.invalid == "" && c.scanner.refusal == ""
}

// readInto is the fast path of most pipelines: they come whole, and need no buffer of their own. Anything but
// whole arrays goes to the buffer. It returns 0 when nothing can be handed on yet.
func (c *Conn) readInto(p []byte) (int, error) {
	n, err := c.receive(p)
	if err != nil {
		return 0, err
	}
	c.deep = n == len(p)
	done := 0
	for done < n && p[done] == '*' && (done == 0 || !c.Unauthenticated) {
		size, v := c.scanner.scan(p[done:n], c.bounds())
		if v == broken {
			c.invalid = c.scanner.violation
			return done, nil
		}
		if v == needMore {
			c.scanned = n - done
			break
		}
		if v == empty {
			copy(p[done:], p[done+size:n])
			n -= size
			continue
		}
		done += size
		c.requests++
	}
	if done < n {
		c.acquire(SmallBuffer)
		c.end = copy(c.buffer, p[done:n])
		if c.scanner.refusal != "" {
			c.skip()
		}
	}
	if done > 0 {
		c.lookAhead()
	}
	return done, nil
}

// take hands on what has been received.
func (c *Conn) take(p []byte) (n int, err error) {
	if !c.find() && c.isLong() {
		if err := c.gather(); err != nil {
			return 0, err
		}
	}
	for c.find() {
		rest := c.inline
		if rest == nil {
			rest = c.buffer[c.next:c.scanned]
		}
		if n > 0 && len(rest) > len(p)-n {
			return n, nil
		}
		k := copy(p[n:], rest)
		n += k
		if c.inline != nil {
			c.inline = c.inline[k:]
		} else {
			c.next += k
		}
		if k < len(rest) {
			return n, nil
		}
		if c.finishRequest(); c.Unauthenticated {
			c.lookAhead()
			return n, nil
		}
	}
	return n, nil
}

// finishRequest notes that a request was handed on to its end.
func (c *Conn) finishRequest() {
	c.inline, c.found = nil, false
	c.requests++
	c.unpaid += c.charged
	c.charged = 0
}

// charge asks the budget for the memory of the present request, as far as its size is known. A request that
// is larger than the whole budget gets all of it. It is false if the request can't be received.
func (c *Conn) charge() bool {
	need := min(c.scanner.size+c.scanner.body, c.limits.Budget.Size())
	if need <= c.charged || c.invalid != "" {
		return c.invalid == ""
	}
	if !c.limits.Budget.Take(need - c.charged) {
		c.scanner.refusal = TooBusy
		c.skip()
		return false
	}
	c.charged = need
	return true
}

// TryCharge asks the budget for n bytes that will be read from Socket, without waiting. Executed gives them back.
func (c *Conn) TryCharge(n int) bool {
	if !c.limits.Budget.TryTake(int64(n)) {
		return false
	}
	c.unpaid += int64(n)
	return true
}

// skip drops what was received of a request that will not be executed.
func (c *Conn) skip() {
	c.next = c.scanned
	c.limits.Budget.Give(c.charged)
	c.charged = 0
}

// Executed gives back the memory of the requests that were handed on.
func (c *Conn) Executed() {
	c.limits.Budget.Give(c.unpaid)
	c.unpaid = 0
}

// isLong reports whether the buffer can't or should not hold the present request.
func (c *Conn) isLong() bool {
	return c.next < c.end && c.buffer[c.next] == '*' && c.invalid == "" &&
		(c.end-c.next >= SmallBuffer || c.scanner.body > SmallBuffer)
}

// gather receives a long request to its end, into memory of its own size, unless it turns out to be invalid.
func (c *Conn) gather() error {
	if !c.charge() {
		return nil
	}
	request := make([]byte, 0, c.scanned-c.next+int(c.scanner.body)+optionsRoom)
	for {
		request = append(request, c.buffer[c.next:c.scanned]...)
		if c.next = c.scanned; c.found {
			c.setAside(request)
			return nil
		}
		if !c.charge() {
			return nil
		}
		body := int(c.scanner.body)
		if body < SmallBuffer {
			if err := c.fill(); err != nil {
				return err
			}
			if c.scan(); c.scanner.refusal != "" || c.inline != nil { // it has turned out to be too large
				return nil
			}
			continue
		}
		request = slices.Grow(request, body)
		n, err := c.receive(request[len(request) : len(request)+body])
		if err != nil {
			return err
		}
		request = request[:len(request)+n]
		_, v := c.scanner.scan(request[len(request)-n:], c.bounds())
		c.found = v == whole
	}
}

// setAside keeps a request for TakeLong, and hands on the stand-in.
func (c *Conn) setAside(request []byte) {
	c.long = append(c.long, request)
	c.inline = []byte(standIn)
}

// HasLong says whether there are requests for TakeLong.
func (c *Conn) HasLong() bool { return len(c.long) > 0 }

// TakeLong returns the request that redcon should have got in place of raw, or nil if that is no stand-in. It is
// called once for each request, in their order. If the request was refused, it returns the text of the error, which does
// not begin with an asterisk.
func (c *Conn) TakeLong(raw []byte) []byte {
	if string(raw) != standIn {
		return nil
	}
	request := c.long[0]
	if c.long = slices.Delete(c.long, 0, 1); len(c.long) == 0 {
		c.long = nil
	}
	return request
}

// find looks for the end of the next request in the buffer and reports whether there is one.
func (c *Conn) find() bool {
	for !c.found && c.scanned < c.end && c.invalid == "" {
		if c.scanner.refusal != "" || c.buffer[c.next] == '*' {
			c.scan()
		} else if !c.findLine() {
			return false
		}
		if len(c.inline) > parsedMax {
			c.setAside(c.inline)
		} else if c.found && c.scanned-c.next > parsedMax {
			c.setAside(bytes.Clone(c.buffer[c.next:c.scanned]))
			c.next = c.scanned
		}
	}
	return c.found
}

// scan looks at what was received of a request.
func (c *Conn) scan() {
	n, v := c.scanner.scan(c.buffer[c.scanned:c.end], c.bounds())
	c.scanned += n
	refusal := c.scanner.refusal
	if refusal != "" {
		c.skip()
	}
	switch {
	case v == whole && refusal != "":
		c.scanner.refusal, c.found = "", true
		c.setAside([]byte(refusal))
	case v == whole:
		c.found = true
	case v == empty:
		c.next = c.scanned
	case v == broken:
		c.invalid = c.scanner.violation
	}
}

// findLine looks for the end of an inline command and translates it; blank lines are dropped. It reports
// whether there was a line.
func (c *Conn) findLine() bool {
	at := bytes.IndexByte(c.buffer[c.scanned:c.end], '\n')
	if at < 0 {
		c.scanned = c.end
		if c.end-c.next > lineBytesMax {
			c.invalid = "too big inline request"
		}
		return false
	}
	line := c.buffer[c.next : c.scanned+at]
	c.next = c.scanned + at + 1
	c.scanned = c.next
	if len(line) > lineBytesMax+1 {
		c.invalid = "too big inline request"
		return false
	}
	call, ok := words.Split(bytes.TrimSuffix(line, []byte{'\r'}))
	if !ok {
		c.invalid = "unbalanced quotes in request"
		return false
	}
	if len(call) > 0 {
		c.inline = AppendRequest(nil, call)
		c.found = true
	}
	return true
}

// lookAhead finds out whether there is a further request, for More.
func (c *Conn) lookAhead() {
	if !c.Unauthenticated {
		c.find()
	}
}

func (c *Conn) bounds() bounds { return bounds{c.limits.BulkMax.Load(), c.Unauthenticated} }

// fill reads from the socket into the buffer. Full reads make the buffer larger, up to a limit.
func (c *Conn) fill() error {
	fresh := c.next == c.end
	if fresh {
		c.next, c.scanned, c.end = 0, 0, 0
	}
	switch {
	case len(c.buffer) == 0, fresh && !c.full && len(c.buffer) > SmallBuffer:
		c.acquire(SmallBuffer)
	case len(c.buffer) < largeBuffer && (c.full || c.end == len(c.buffer)):
		c.acquire(largeBuffer)
	case c.end == len(c.buffer):
		c.scanned -= c.next
		c.end = copy(c.buffer, c.buffer[c.next:c.end])
		c.next = 0
	}
	n, err := c.receive(c.buffer[c.end:])
	c.end += n
	c.full = c.end == len(c.buffer)
	if fresh {
		c.deep = n > parserBuffer
	}
	return err
}

// acquire replaces the buffer by one of this size, and moves to it what was not handed on.
func (c *Conn) acquire(size int) {
	old, from := c.buffer, c.pooled
	if size == SmallBuffer {
		b := smallBuffers.Get().(*[SmallBuffer]byte)
		c.pooled, c.buffer = b, b[:]
	} else {
		b := largeBuffers.Get().(*[largeBuffer]byte)
		c.pooled, c.buffer = b, b[:]
	}
	c.scanned -= c.next
	c.end = copy(c.buffer, old[c.next:c.end])
	c.next = 0
	giveBack(from)
}

// release gives the buffer back. It has to be empty.
func (c *Conn) release() {
	giveBack(c.pooled)
	c.pooled, c.buffer = nil, nil
	c.next, c.scanned, c.end = 0, 0, 0
}

func giveBack(pooled any) {
	switch b := pooled.(type) {
	case *[SmallBuffer]byte:
		smallBuffers.Put(b)
	case *[largeBuffer]byte:
		largeBuffers.Put(b)
	}
}

// receive reads from the socket.
func (c *Conn) receive(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.CountRead(n)
	return n, err
}

// reject answers a violation of the protocol and ends the connection. It reads on for a while without storing
// anything: closing a socket that has unread bytes resets the connection, and the client would lose the
// error.
func (c *Conn) reject(scratch []byte) error {
	c.OnViolation(c.invalid)
	text := "ERR Protocol error: " + c.invalid
	if c.ViolationReply != "" {
		text = c.ViolationReply
	}
	if !c.Silent {
		c.Send([]byte("-" + text + "\r\n"))
	}
	c.halfClose()
	_ = c.Conn.SetReadDeadline(time.Now().Add(lingerMax))
	for {
		if _, err := c.Conn.Read(scratch); err != nil {
			return net.ErrClosed
		}
	}
}
