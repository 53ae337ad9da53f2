package join

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/cluster/healing"
	"redoubt/internal/node/oneline"
	"redoubt/raftnode"
)

// claimMark follows the version in a RAFT JOIN with a claim, and precedes the Terms as JSON.
const claimMark = "+claim"

// Terms is what a claim adds to the arguments of RAFT JOIN.
type Terms struct {
	healing.Claim
	Learner bool `json:"learner,omitempty"` // for a new member; a healed member keeps its role
	// VersionMax is the newest cluster version that the build supports. It applies if the cluster is already past the
	// node's configured limit.
	VersionMax uint32 `json:"version_max"`
}

// Verdict is the response to a claim. Exactly one field is set. A refusal can stop the node, so it must be
// authenticated with the cluster secret and cannot be a plain error reply.
type Verdict struct {
	Members json.RawMessage  `json:"members,omitempty"`
	Refusal *healing.Refusal `json:"refusal,omitempty"`
}

// CutTerms splits the version argument of RAFT JOIN. terms is nil if the call has no claim.
func CutTerms(arg string) (version string, terms *Terms, err error) {
	version, encoded, found := strings.Cut(arg, claimMark)
	if !found {
		return version, nil, nil
	}
	terms = &Terms{}
	if err := json.Unmarshal([]byte(encoded), terms); err != nil {
		return "", nil, err
	}
	if terms.Cause != "" && !slices.Contains(healing.Causes, terms.Cause) {
		return "", nil, fmt.Errorf("unknown cause %q", terms.Cause)
	}
	return version, terms, nil
}

// Claim asks each address of the seeds at most once to admit the incarnation. It returns the encoded membership once
// the admission is committed. The error wraps a *healing.Refusal if a node has refused the claim. Unless that refusal
// is final, the admission may still happen, so the next attempt must have the same incarnation.
func (c *Client) Claim(ctx context.Context, seeds []string, incarnation uint64, claim healing.Claim) ([]byte, error) {
	if len(seeds) == 0 {
		return nil, healing.Refuse(healing.Unavailable, "no client address of a member is known")
	}
	var errs []error
	for to, err := range c.resolve(ctx, seeds) {
		if err != nil {
			errs = append(errs, err)
			continue
		}
		members, err := c.claimAt(ctx, to, incarnation, claim)
		if err == nil {
			return members, nil
		}
		refused, ok := errors.AsType[*healing.Refusal](err)
		if ok && refused.Reason != healing.Unavailable && refused.Reason != healing.OtherCluster {
			return nil, refused // the other seeds would ask the same leader
		}
		errs = append(errs, fmt.Errorf("%s: %w", to.addr, err))
	}
	return nil, oneline.Error(errors.Join(errs...))
}

func (c *Client) claimAt(ctx context.Context, to target, incarnation uint64, claim healing.Claim) ([]byte, error) {
	terms, err := json.Marshal(Terms{Claim: claim, Learner: c.Learner, VersionMax: raftnode.VersionMax})
	if err != nil {
		return nil, err
	}
	request := c.request(incarnation, c.VersionLimit)
	request[3] += claimMark + string(terms)
	ask := func(s seed) ([]byte, error) { return s.join(c.Secrets, request) }
	encoded, err := c.talkWithAnyRight(ctx, to.host, to.addr, ask)
	if err != nil {
		return nil, err
	}
	var verdict Verdict
	if err := json.Unmarshal(encoded, &verdict); err != nil {
		return nil, fmt.Errorf("malformed answer: %w", err)
	}
	if verdict.Refusal != nil {
		return nil, verdict.Refusal
	}
	return verdict.Members, checkAdmission(verdict.Members, incarnation, claim)
}

// checkAdmission verifies that a membership lists the incarnation and belongs to the claimed cluster.
func checkAdmission(members []byte, incarnation uint64, claim healing.Claim) error {
	cluster, _, err := raftnode.FindMember(members, incarnation)
	if err == nil && claim.Cluster != 0 && cluster != claim.Cluster {
		return healing.Refuse(healing.OtherCluster, "it is of cluster %016x, not of cluster %016x",
			cluster, claim.Cluster)
	}
	return err
}
