package chaos

import (
	"fmt"
	"time"
)

// disturbForwarding aims at the frames in which a follower sends its writes to the leader.
func disturbForwarding(a *ambush) {
	a.repeatFrames(a.followers[0])
	a.outdateFrame(a.followers[0], a.followers[1])
}

// forward begins a write at a follower, and gives it the time to reach the leader.
func (a *ambush) forward(follower *node) {
	a.probe.WriteAt(a.victim.group.endpoint(follower))
	time.Sleep(2 * stretchMax)
}

// repeatFrames loses the acknowledgement of one write and the frame of the next, so that the leader already has a part
// of what the follower resends.
func (a *ambush) repeatFrames(follower *node) {
	up, down := follower.LinkTo(a.leader.Process), a.leader.LinkTo(follower.Process)
	follower.Machine().Disk().Hang() // it does not resend what it has applied
	down.Cut()
	a.forward(follower)
	up.Cut()
	a.forward(follower)
	time.Sleep(beat / 2)
	up.Reset()
	up.Heal()
	down.Heal()
	time.Sleep(4 * beat)
	follower.repairDisk()
	a.probe.AwaitWrite(electionLimit)
}

// outdateFrame holds a write back until its receiver leads again. By then the follower has repeated it at the deputy.
func (a *ambush) outdateFrame(follower, deputy *node) {
	up := follower.LinkTo(a.leader.Process)
	up.Cut()
	a.forward(follower)
	_ = a.try(a.leader, "RAFT", "TRANSFER", fmt.Sprint(deputy.ID))
	a.probe.AwaitWrite(electionLimit)
	_ = a.try(deputy, "RAFT", "TRANSFER", fmt.Sprint(a.leader.ID))
	up.Heal()
	a.probe.AwaitWrite(electionLimit)
}
