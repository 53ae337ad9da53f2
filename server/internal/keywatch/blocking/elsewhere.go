package blocking

import "redoubt/internal/command"

// CountElsewhere includes the keys of a local client that is blocked on another shard in Keys, until end is called.
func (q *Queues) CountElsewhere(db int, what command.Waiting) (end func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.elsewhere == nil {
		q.elsewhere = map[*command.Waiting]int{}
	}
	q.elsewhere[&what] = db
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.elsewhere, &what)
	}
}

// keysElsewhere counts the keys registered by CountElsewhere. q.mu must be held.
func (q *Queues) keysElsewhere() (all, deletions int) {
	type key struct {
		db   int
		name string
	}
	awaited, grouped := map[key]bool{}, map[key]bool{}
	for what, db := range q.elsewhere {
		for _, name := range what.Keys {
			awaited[key{db, string(name)}] = true
			if what.Group != nil {
				grouped[key{db, string(name)}] = true
			}
		}
	}
	return len(awaited), len(grouped)
}
