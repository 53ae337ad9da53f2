package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// op is a request's operation. Every op except opRepair returns the group's resulting standing.
type op string

const (
	opRepair    op = "repair" // the whole of SHARD REPAIR
	opLook      op = "look"   // needs no leader, and may be outdated
	opRead      op = "read"
	opHalt      op = "halt"
	opInstall   op = "install" // is repeated until the record is no longer halted
	opSupersede op = "supersede"
)

// clearsPerRequest bounds the entries that one opInstall logs.
const clearsPerRequest = 32

type request struct {
	Op     op
	Group  uint64     `json:",omitempty"` // the intended group; ignored for opLook and opRepair
	Repair Request    `json:",omitzero"`
	Token  uint64     `json:",omitempty"`
	Map    *shard.Map `json:",omitempty"`
	Kept   slots.Set  `json:"Held,omitzero"`
	// From and Peers describe a shard that has lost contact with the receiver.
	From  shard.ID `json:",omitempty"`
	Peers []string `json:",omitempty"`
}

type reply struct {
	Standing
	Callers  []string   `json:",omitempty"` // the Peers of earlier requests
	Repaired *shard.Map `json:",omitempty"`
}

// Serve is the link.Handler of link.RepairService.
func (r *Repairer) Serve(ctx context.Context, _ shard.ID, body []byte) ([]byte, error) {
	var req request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, fmt.Errorf("request of a repair: %w", err)
	}
	answer, err := r.serve(ctx, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

func (r *Repairer) serve(ctx context.Context, req request) (answer reply, err error) {
	if req.Op == opRepair { // sharding may be off
		answer.Repaired, err = r.repair(ctx, req.Repair)
		return answer, err
	}
	if answer.Standing, err = r.standing(); err != nil {
		return answer, err
	}
	if req.Op != opLook && req.Group != answer.Group {
		return answer, errors.New("the address now belongs to another cluster")
	}
	self := answer.Record.Self
	switch req.Op {
	case opLook:
		answer.Callers = r.noteCaller(req.From, req.Peers)
	case opRead:
		answer.Record, err = r.node.Submit(ctx, self, nil)
	case opHalt:
		answer.Record, err = r.node.Submit(ctx, self, &shard.Halt{Token: req.Token})
	case opInstall:
		answer.Record, err = r.takeResult(ctx, self, req)
	case opSupersede:
		answer.Record, err = r.node.Submit(ctx, self, &shard.Supersede{Map: req.Map})
	default:
		err = refusef("unknown request %.20q", req.Op)
	}
	return answer, err
}

func (r *Repairer) standing() (Standing, error) {
	v := r.node.View()
	if v == nil {
		return Standing{}, shard.ErrOff
	}
	s := Standing{Record: v.Record, Group: r.node.Group(), RestoredTo: r.node.RestoredTo()}
	s.Peers = r.node.Peers()
	slices.Sort(s.Peers)
	return s, nil
}

// noteCaller remembers the addresses of a shard, and returns those of all shards that have called.
func (r *Repairer) noteCaller(from shard.ID, peers []string) (all []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if from != 0 {
		r.callers[from] = peers
		return nil
	}
	for _, addrs := range r.callers {
		all = append(all, addrs...)
	}
	return all
}

// takeResult performs a bounded part of installing a repair's result on this shard, and returns the record.
func (r *Repairer) takeResult(ctx context.Context, self shard.ID, req request) (*shard.Record, error) {
	record, err := r.node.Submit(ctx, self, nil)
	if err != nil || record == nil || record.Halted != req.Token {
		return record, err
	}
	narrow := &shard.Narrow{
		Token: req.Token,
		Drop:  record.Owned.Without(req.Kept),
		Take:  record.In.Phase == shard.Readied && req.Kept.Covers(record.In.Range),
	}
	var last shard.Step = &shard.Resume{Token: req.Token, Map: req.Map}
	if self == shard.Home && record.Suspended && req.Map != nil && !req.Map.Placement.Equal(r.node.Placement()) {
		last = &shard.Respread{Token: req.Token, Placement: req.Map.Placement}
		narrow.Drop = slots.Set{} // until the next request
	}
	measured := narrow.Drop
	if record.Uncounted {
		measured = measured.Union(slots.All.Set().Without(record.Owned))
	}
	if record.In.Pending() || !narrow.Drop.Empty() || record.Uncounted {
		// Only a suspended shard drops slots, so the rows cannot change after being measured.
		if narrow.Size, err = r.node.Measure(measured); err == nil {
			record, err = r.node.Submit(ctx, self, narrow)
		}
	}
	for i := 0; err == nil && i < clearsPerRequest; i++ {
		if r.node.Hidden().Rows == 0 {
			return r.node.Submit(ctx, self, last)
		}
		record, err = r.node.Submit(ctx, self, &shard.Clear{Token: req.Token})
	}
	return record, err
}
