package simnet

import (
	"sync"
	"time"
)

// alarm calls f under the network's mutex at the earliest time requested. f must tolerate early calls and request
// later times again; in return, postponing a deadline costs no timer operation.
type alarm struct {
	net   *Network
	f     func()
	timer *time.Timer
	at    time.Time // zero unless armed
}

func (a *alarm) fireBy(t time.Time) {
	if !a.at.IsZero() && !t.Before(a.at) {
		return
	}
	a.at = t
	if a.timer == nil {
		a.timer = time.AfterFunc(time.Until(t), a.fire)
	} else {
		a.timer.Reset(time.Until(t))
	}
}

func (a *alarm) fire() {
	a.net.mu.Lock()
	defer a.net.unlock()
	a.at = time.Time{}
	a.f()
}

func (a *alarm) stop() {
	if a.timer != nil {
		a.timer.Stop()
	}
	a.at = time.Time{}
}

// waiters is a condition variable with a deadline.
type waiters struct {
	cond     sync.Cond
	deadline time.Time
	alarm    alarm
}

func (w *waiters) init(n *Network) {
	w.cond.L = &n.mu
	w.alarm = alarm{net: n, f: w.wake}
}

func (w *waiters) wake() { w.cond.Broadcast() }

func (w *waiters) expired() bool { return !w.deadline.IsZero() && !time.Now().Before(w.deadline) }

func (w *waiters) setDeadline(t time.Time) {
	w.deadline = t
	w.wake()
}

func (w *waiters) wait() {
	if !w.deadline.IsZero() {
		w.alarm.fireBy(w.deadline)
	}
	w.cond.Wait()
}
