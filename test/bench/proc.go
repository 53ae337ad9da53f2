package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// memory returns the resident memory of a process in bytes: the current value and the peak.
func (p *process) memory() (now, most int64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid()))
	if err != nil {
		return 0, 0, err
	}
	return procField(string(text), "VmRSS:") << 10, procField(string(text), "VmHWM:") << 10, nil
}

// written returns how many bytes a process has sent to disks. The kernel counts whole folios, so small writes seem far
// larger.
func (p *process) written() (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.pid()))
	return procField(string(text), "\nwrite_bytes:"), err
}

// procField returns the number that follows a name in a file of /proc, or 0 if there is none.
func procField(text, name string) int64 {
	_, rest, _ := strings.Cut(text, name)
	words := strings.Fields(rest)
	if len(words) == 0 {
		return 0
	}
	n, _ := strconv.ParseInt(words[0], 10, 64) // invalid numbers also give 0
	return n
}

const (
	settleTimeout  = 2 * time.Minute
	settleInterval = 200 * time.Millisecond
	settleShare    = 0.1 // processors that an idle node uses at most
)

// settle waits until the nodes have finished the background work of a load, for settleTimeout at most.
func (c *cluster) settle() error { return c.awaitIdle(settleInterval) }

// awaitIdle waits until the nodes have been idle for an interval, for settleTimeout at most.
func (c *cluster) awaitIdle(interval time.Duration) error {
	start := time.Now()
	for time.Since(start) < settleTimeout {
		before, err := c.cpuTime()
		if err != nil {
			return err
		}
		time.Sleep(interval)
		after, err := c.cpuTime()
		if err != nil || c.b.ctx.Err() != nil {
			return errors.Join(err, context.Cause(c.b.ctx))
		}
		if (after - before).Seconds() < settleShare*interval.Seconds()*float64(len(c.nodes)) {
			break
		}
	}
	return nil
}

// clockTick is the unit of times in /proc on all platforms that Go supports.
const clockTick = 10 * time.Millisecond

// cpuTime returns the total CPU time of all nodes.
func (c *cluster) cpuTime() (sum time.Duration, err error) {
	for _, nd := range c.nodes {
		used, err := nd.cpuTime()
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

// cpuTime returns the CPU time that a process has used, with that of its children that have ended: Redis
// rewrites its AOF in a child.
func (p *process) cpuTime() (sum time.Duration, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.pid()))
	if err != nil {
		return 0, err
	}
	// The process name is in parentheses and may contain spaces. The user and system time of the children are
	// fields 13 and 14 after it, counted from 0.
	_, rest, _ := strings.Cut(string(text), ") ")
	words := strings.Fields(rest)
	if len(words) < 15 {
		return 0, fmt.Errorf("unexpected process statistics %q", text)
	}
	for _, word := range words[13:15] {
		ticks, err := strconv.ParseInt(word, 10, 64)
		if err != nil {
			return 0, err
		}
		sum += time.Duration(ticks) * clockTick
	}
	// Ticks are too coarse for short loads. This is the clock that clock_getcpuclockid returns for the process.
	var own unix.Timespec
	err = unix.ClockGettime(int32(^p.pid()<<3|2), &own)
	return sum + time.Duration(own.Nano()), err
}

// cpuTimes returns the CPU time of each process.
func cpuTimes(processes []*process) (list []time.Duration, err error) {
	for _, p := range processes {
		used, err := p.cpuTime()
		if err != nil {
			return nil, err
		}
		list = append(list, used)
	}
	return list, nil
}

// busyShare measures for a while which part of the processors' time is in use.
func busyShare(during time.Duration) (float64, error) {
	idle1, total1, err := processors()
	if err != nil {
		return 0, err
	}
	time.Sleep(during)
	idle2, total2, err := processors()
	if err != nil || total2 == total1 {
		return 0, err
	}
	return 1 - float64(idle2-idle1)/float64(total2-total1), nil
}

// processors returns the idle time and the total time of all processors since the machine started, in clock
// ticks.
func processors() (idle, total int64, err error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, 0, err
	}
	first, _, _ := strings.Cut(string(text), "\n")
	for i, word := range strings.Fields(first)[1:] { // user, nice, system, idle, waiting for disks, ...
		ticks, err := strconv.ParseInt(word, 10, 64)
		if err != nil {
			return 0, 0, err
		}
		total += ticks
		if i == 3 || i == 4 {
			idle += ticks
		}
	}
	return idle, total, nil
}
