// Package migrate implements MIGRATE, which moves keys to another server.
package migrate

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/network"
	"redoubt/server/internal/syntax"
)

var (
	errConnect = resp.NewError("IOERR error or timeout connecting to the client")
	errWrite   = resp.NewError("IOERR error or timeout writing to target instance")
	errRead    = resp.NewError("IOERR error or timeout reading to target instance")
	errChanged = resp.NewError("TRYAGAIN A key was changed each time it was sent; it is still here")
)

const (
	maxAttempts    = 3
	chunkBytes     = 64 << 10 // the timeout applies to each write of this many bytes
	maxReplyBytes  = 64 << 10 // the longest reply line that the target may send
	maxQuotedBytes = 1022
)

// Source is the database that keys are migrated from.
type Source struct {
	// Call executes one call as a request of its own. If the engine fails the request, failure is an error reply.
	Call    func(read bool, args ...[]byte) (reply, failure resp.Reply)
	TLS     *tls.Config // for connections to the target; nil disables TLS
	Network network.Network
}

// movedKey is a key as it was when it was read.
type movedKey struct {
	key, payload []byte
	ttl, version int64
}

// Migrate reads the keys and sends them to the target. It then deletes, through the log, the keys that the target
// has acknowledged. Keys that have changed in the meantime are not deleted but sent again.
func (s *Source) Migrate(ctx context.Context, m command.Migration) resp.Reply {
	for attempt := 0; ; attempt++ {
		keys, failure := s.dumpKeys(m.Keys)
		switch {
		case failure.IsError():
			return failure
		case len(keys) == 0 && attempt == 0:
			return resp.NewSimple("NOKEY")
		case len(keys) == 0:
			return resp.OK
		}
		sent, reply := s.sendKeys(ctx, &m, keys)
		if m.Copy {
			return reply
		}
		changed, failure := s.deleteKeys(sent)
		switch {
		case reply.IsError():
			return reply
		case failure.IsError():
			return failure
		case len(changed) == 0:
			return reply
		case attempt+1 == maxAttempts:
			return errChanged
		}
		m.Keys, m.Replace = changed, true // the target has an older value of them
	}
}

// dumpKeys reads the keys atomically, skipping those that do not exist.
func (s *Source) dumpKeys(keys [][]byte) (found []movedKey, failure resp.Reply) {
	if len(keys) == 0 {
		return nil, resp.Reply{}
	}
	reply, failure := s.Call(true, append([][]byte{[]byte("MIGRATEDUMP")}, keys...)...)
	if failure.IsError() {
		return nil, failure
	}
	for i, value := range reply.Elems {
		if parts := value.Elems; len(parts) == 3 {
			found = append(found, movedKey{
				key:     keys[i],
				payload: parts[0].Bytes,
				ttl:     parts[1].Int,
				version: parts[2].Int,
			})
		}
	}
	return found, resp.Reply{}
}

// deleteKeys deletes the keys that have not changed since they were read, and returns the others.
func (s *Source) deleteKeys(keys []movedKey) (changed [][]byte, failure resp.Reply) {
	if len(keys) == 0 {
		return nil, resp.Reply{}
	}
	args := [][]byte{[]byte("MIGRATEDEL")}
	for _, k := range keys {
		args = append(args, k.key, resp.Decimal(k.version))
	}
	reply, failure := s.Call(false, args...)
	if failure.IsError() {
		return nil, failure
	}
	for i, deleted := range reply.Elems {
		if deleted.Int == 0 {
			changed = append(changed, keys[i].key)
		}
	}
	return changed, resp.Reply{}
}

// sendKeys sends keys to the target, and returns those that it has restored.
func (s *Source) sendKeys(
	ctx context.Context, m *command.Migration, keys []movedKey,
) (sent []movedKey, reply resp.Reply) {
	timeout := time.Duration(m.Timeout) * time.Millisecond
	dialer := dial.Dialer{Network: s.Network} // a shared dialer would cache the names of all targets
	conn, err := dialer.Dial(ctx, net.JoinHostPort(m.Host, m.Port), timeout)
	if err != nil {
		return nil, errConnect
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if cfg := s.TLS; cfg != nil {
		secure := tls.Client(conn, cfg)
		handshakeCtx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if err := secure.HandshakeContext(handshakeCtx); err != nil {
			return nil, errConnect
		}
		conn = secure
	}
	to := peer.New(&target{
		conn:    conn,
		timeout: timeout,
	}, maxReplyBytes)
	if err := to.Send(restoreCalls(m, keys)...); err != nil {
		return nil, errWrite
	}
	return readAcknowledged(to, m, keys)
}

// target is the connection to the other server.
type target struct {
	conn    net.Conn
	timeout time.Duration
}

// Read fails if the target stays silent for longer than the timeout.
func (t *target) Read(b []byte) (int, error) {
	if err := t.conn.SetReadDeadline(time.Now().Add(t.timeout)); err != nil {
		return 0, err
	}
	return t.conn.Read(b)
}

// Write writes b in chunks, applying the timeout to each.
func (t *target) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		if err = t.conn.SetWriteDeadline(time.Now().Add(t.timeout)); err == nil {
			var m int
			m, err = t.conn.Write(b[n:min(len(b), n+chunkBytes)])
			n += m
		}
	}
	return n, err
}

// setupCalls returns the calls that precede the keys.
func setupCalls(m *command.Migration) (calls [][][]byte) {
	if m.Auth != nil {
		calls = append(calls, append([][]byte{[]byte("AUTH")}, m.Auth...))
	}
	return append(calls, [][]byte{[]byte("SELECT"), resp.Decimal(m.DB)})
}

// restoreCalls returns all calls for the target.
func restoreCalls(m *command.Migration, keys []movedKey) [][][]byte {
	calls := setupCalls(m)
	for _, k := range keys {
		words := [][]byte{[]byte("RESTORE"), k.key, resp.Decimal(k.ttl), k.payload}
		if m.Replace {
			words = append(words, []byte("REPLACE"))
		}
		calls = append(calls, words)
	}
	return calls
}

// readAcknowledged reads the replies to restoreCalls. The first error becomes the client's reply. Any reply other than
// OK or an error is a protocol violation.
func readAcknowledged(to *peer.Conn, m *command.Migration, keys []movedKey) (sent []movedKey, reply resp.Reply) {
	reply = resp.OK
	setup := len(setupCalls(m))
	usable := true // the keys arrive in the right database
	for i := range setup + len(keys) {
		answer, err := to.Read()
		switch {
		case answer.IsError():
			usable = usable && i >= setup
			if !reply.IsError() {
				quoted := answer.Text[:min(len(answer.Text), maxQuotedBytes)]
				reply = syntax.Errorf("Target instance replied with error: %s", quoted)
			}
		case err != nil || answer.Kind != resp.Simple || answer.Text != resp.OK.Text:
			if i < setup || !reply.IsError() {
				reply = errRead
			}
			return sent, reply
		case usable && i >= setup:
			sent = append(sent, keys[i-setup])
		}
	}
	return sent, reply
}
