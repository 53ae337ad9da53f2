package blocking

import "time"

// WaiterInfo describes a waiter. Tests of the server inspect queues with it.
type WaiterInfo struct {
	Node   uint64 // 0 for this node
	Number uint64
}

// Waiters returns the waiters of a key in their order.
func (q *Queues) Waiters(db int, key string) (all []WaiterInfo) {
	q.mu.Lock()
	defer q.mu.Unlock()
	k := q.queues[db][key]
	if k == nil {
		return nil
	}
	for at := k.waiters.Front(); at != nil; at = at.Next() {
		w := at.Value.(*Waiter)
		info := WaiterInfo{Number: w.number}
		if w.node != nil {
			info.Node = w.node.id
		}
		all = append(all, info)
	}
	return all
}

// SetYieldMax sets the timeout of Yield. Ordering tests raise it so that a scheduling stall cannot change the order.
func (q *Queues) SetYieldMax(d time.Duration) { q.yieldMax.Store(int64(d)) }

// LastNumber returns the number assigned to the most recent local waiter.
func (q *Queues) LastNumber() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.cluster.lastNumber
}

// IsServing reports whether calls of waiters are being attempted.
func (q *Queues) IsServing() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.serving
}
