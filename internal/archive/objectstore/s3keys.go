package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/singleflight"
)

// lookupPause is the least time between two lookups of the access keys.
const lookupPause = time.Second

// rereadInterval is how often keys without an expiry time are looked up again. A tool may replace those in a file.
const rereadInterval = time.Minute

// errNoAnswer stands in for the outcome of a lookup that is still running.
var errNoAnswer = errors.New("the source of the keys has not answered")

// keyCache gives the MinIO client its access keys, and renews them in the background. The caches of both libraries drop
// valid keys when an early renewal fails, and that of the MinIO client makes requests wait past their deadlines.
//
// Without keys, requests are anonymous, which some stores allow.
type keyCache struct {
	find    func(context.Context) (aws.Credentials, error)
	lookups singleflight.Group
	last    atomic.Pointer[lookup]
}

// lookup is the outcome of a search for keys.
type lookup struct {
	keys aws.Credentials // after a failure, the previous keys: only the store knows for sure when they expire
	err  error
	due  time.Time // of the next lookup
}

func (l *lookup) isDue() bool { return !time.Now().Before(l.due) }

func newKeyCache(find func(context.Context) (aws.Credentials, error)) *keyCache {
	k := &keyCache{find: find}
	k.last.Store(&lookup{err: errNoAnswer})
	return k
}

// await waits for a lookup if it is the first, or if the keys have expired.
func (k *keyCache) await(ctx context.Context) error {
	last := k.last.Load()
	isFirst := errors.Is(last.err, errNoAnswer)
	if !isFirst && !(last.keys.Expired() && last.isDue()) {
		return nil
	}
	select {
	case <-k.renew():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// renew starts a lookup unless one is running.
func (k *keyCache) renew() <-chan singleflight.Result {
	return k.lookups.DoChan("", func() (any, error) {
		keys, err := k.find(context.Background())
		next := &lookup{keys: keys, err: err}
		switch {
		case err != nil:
			next.keys = k.last.Load().keys
			next.due = time.Now().Add(lookupPause)
		case keys.CanExpire:
			next.due = time.Now().Add(max(time.Until(keys.Expires)/5*4, lookupPause))
		default:
			next.due = time.Now().Add(rereadInterval)
		}
		k.last.Store(next)
		return nil, nil
	})
}

// lack returns why requests have no valid keys, or nil.
func (k *keyCache) lack() error {
	switch last := k.last.Load(); {
	case !last.keys.HasKeys():
		return fmt.Errorf("there are no access keys: %w", last.err)
	case last.keys.Expired():
		return fmt.Errorf("the access keys have expired: %w", cmp.Or(last.err, errNoAnswer))
	}
	return nil
}

// Retrieve implements credentials.Provider. It never waits.
func (k *keyCache) Retrieve() (credentials.Value, error) {
	last := k.last.Load()
	if last.isDue() {
		k.renew()
	}
	if !last.keys.HasKeys() {
		return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
	}
	return credentials.Value{
		AccessKeyID:     last.keys.AccessKeyID,
		SecretAccessKey: last.keys.SecretAccessKey,
		SessionToken:    last.keys.SessionToken,
		SignerType:      credentials.SignatureV4,
	}, nil
}

// RetrieveWithCredContext implements credentials.Provider.
func (k *keyCache) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}

// IsExpired implements credentials.Provider. It makes the client call Retrieve for each request.
func (*keyCache) IsExpired() bool { return true }
