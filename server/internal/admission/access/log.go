package access

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/monitoring/auditlog"
)

// The contexts of denied calls in ACL LOG.
const (
	TopLevel      = "toplevel"
	InTransaction = "multi"
	inScript      = "lua"
)

const (
	// A denial is merged into an equal entry if that entry is among the newest mergeDepth ones and is not older
	// than mergeInterval.
	mergeDepth    = 10
	mergeInterval = time.Minute
)

// Log holds the calls that this node has denied, newest first, for ACL LOG. It is safe for concurrent use.
type Log struct {
	Audit *auditlog.Log     // also gets the denials; may be nil
	Users func() *acl.Users // required with Audit
	max   atomic.Int64      // entries, acllog-max-len

	mu      sync.Mutex
	entries []*entry
	nextID  int64
	counts  [acl.DeniedCertificate + 1]atomic.Int64
}

// entry is one denial, or several equal ones.
type entry struct {
	reason                        acl.Reason
	context, object, user, client string

	id, count     int64
	created, last time.Time
}

// SetMaxLen sets acllog-max-len.
func (l *Log) SetMaxLen(entries int64) { l.max.Store(entries) }

// Count returns how many calls were denied for a reason. Reset does not affect it.
func (l *Log) Count(reason acl.Reason) int64 { return l.counts[reason].Load() }

// Add records a denial. call is the name of the command, if it is known. object is the command, key, channel or
// database, and client is a line of CLIENT LIST.
func (l *Log) Add(reason acl.Reason, context, call, object, user, client string) {
	if l.Audit != nil {
		l.audit(reason, context, call, object, user, client)
	}
	now := time.Now()
	d := entry{
		reason:  reason,
		context: context,
		object:  object,
		user:    user,
		client:  client,
		count:   1,
		created: now,
		last:    now,
	}
	l.counts[d.reason].Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, e := range l.entries[:min(len(l.entries), mergeDepth)] {
		if e.reason == d.reason && e.context == d.context && e.object == d.object && e.user == d.user &&
			d.last.Sub(e.last) <= mergeInterval {
			e.client = d.client
			e.last = d.last
			e.count++
			l.entries = slices.Insert(slices.Delete(l.entries, i, i+1), 0, e)
			return
		}
	}
	d.id = l.nextID
	l.nextID++
	l.entries = slices.Insert(l.entries, 0, &d)
	l.entries = l.entries[:min(int64(len(l.entries)), l.max.Load())]
}

// audit writes a denial to the process log, which more people read than ACL LOG. It omits the names of keys and
// channels, which are often tokens, and those of unknown users, which are often passwords in the wrong place.
func (l *Log) audit(reason acl.Reason, context, call, object, user, client string) {
	if reason == acl.DeniedKey || reason == acl.DeniedChannel {
		object = ""
	}
	if isLogin := reason == acl.DeniedAuth || reason == acl.DeniedCertificate; isLogin && l.Users().Find(user) == nil {
		user = "(unknown user)"
	}
	_, addr, _ := strings.Cut(client, " addr=")
	addr, _, _ = strings.Cut(addr, " ")
	l.Audit.Aggregate(auditlog.Event{
		User:    user,
		Addr:    addr,
		Call:    strings.ToUpper(call),
		Context: context,
		Outcome: auditlog.Denied,
		Reason:  reason.String(),
		Object:  object,
	})
}

// Reset removes all entries.
func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// Show returns the newest entries as ACL LOG does.
func (l *Log) Show(count int64) resp.Reply {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	list := []resp.Reply{}
	for _, e := range l.entries[:min(int64(len(l.entries)), max(count, 0))] {
		text := resp.NewBulkString
		list = append(list, resp.NewMap([]resp.Reply{
			text("count"), resp.NewInt(e.count),
			text("reason"), text(e.reason.String()),
			text("context"), text(e.context),
			text("object"), text(e.object),
			text("username"), text(e.user),
			text("age-seconds"), resp.NewDouble(float64(now.Sub(e.last).Milliseconds()) / 1000),
			text("client-info"), text(e.client),
			text("entry-id"), resp.NewInt(e.id),
			text("timestamp-created"), resp.NewInt(e.created.UnixMilli()),
			text("timestamp-last-updated"), resp.NewInt(e.last.UnixMilli()),
		}))
	}
	return resp.NewArray(list)
}
