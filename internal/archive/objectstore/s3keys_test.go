package objectstore

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"redoubt/internal/archive/s3model"
)

// keyService grants numbered keys for an hour. During an outage it is silent for a minute, and then fails.
type keyService struct {
	down    atomic.Bool
	granted atomic.Int32
}

func (s *keyService) find(context.Context) (aws.Credentials, error) {
	if s.down.Load() {
		time.Sleep(time.Minute)
		return aws.Credentials{}, errors.New("outage")
	}
	return aws.Credentials{
		AccessKeyID:     fmt.Sprint("key", s.granted.Add(1)),
		SecretAccessKey: s3model.SecretKey,
		CanExpire:       true,
		Expires:         time.Now().Add(time.Hour),
	}, nil
}

// openWithKeys returns a store with timeouts, and a function that checks which key signs the next request.
func openWithKeys(t *testing.T, service *keyService) (_ subject, wantKey func(string)) {
	model := s3model.New(s3model.Behaviour{})
	var signed atomic.Value
	s := openInProcess(t, anyEndpoint, func(w http.ResponseWriter, r *http.Request) {
		signed.Store(r.Header.Get("Authorization"))
		model.ServeHTTP(w, r)
	})
	s.store.(*s3Store).keys.find = service.find
	s.store = Timed(s.store)
	return s, func(key string) {
		t.Helper()
		s.create("a")
		if !strings.Contains(fmt.Sprint(signed.Load()), "="+key+"/") {
			t.Errorf("want %s in %s", key, signed.Load())
		}
	}
}

func TestRenewalOfKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := &keyService{}
		s, wantKey := openWithKeys(t, service)
		wantKey("key1")
		service.down.Store(true)
		for range 11 {
			time.Sleep(5 * time.Minute)
			wantKey("key1")
		}
		service.down.Store(false)
		time.Sleep(2 * time.Minute)
		s.create("a") // starts the renewal
		synctest.Wait()
		wantKey("key2")
		time.Sleep(2 * time.Hour)
		wantKey("key3")
	})
}

func TestSilentSourceOfKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := &keyService{}
		service.down.Store(true)
		s, wantKey := openWithKeys(t, service)
		start := time.Now()
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				err := s.put("a", "a")
				if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), errNoAnswer.Error()) {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		if waited := time.Since(start); waited != requestTimeout {
			t.Errorf("the calls took %v", waited)
		}
		service.down.Store(false)
		time.Sleep(2 * time.Minute)
		_ = s.put("a", "a") // starts the next lookup
		synctest.Wait()
		wantKey("key1")
	})
}
