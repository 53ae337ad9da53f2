package objectstore

import (
	"fmt"
	"net/http"
	"testing"

	"redoubt/internal/archive/s3model"
)

const bucketRegion = "eu-west-2"

// regionalStore accepts only requests that are signed for bucketRegion.
type regionalStore struct {
	model        *s3model.Server
	lookupStatus int
	redirects    bool // a refusal names the region
	lookups      int
}

func (s *regionalStore) serve(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Query().Has("location"):
		s.lookups++
		w.WriteHeader(s.lookupStatus)
		if s.lookupStatus == http.StatusOK {
			fmt.Fprintf(w, "<LocationConstraint>%s</LocationConstraint>", bucketRegion)
		}
	case regionOf(r.Header.Get("Authorization")) == bucketRegion:
		s.model.ServeHTTP(w, r)
	case s.redirects:
		w.Header().Set(regionHeader, bucketRegion)
		w.WriteHeader(http.StatusMovedPermanently)
		fmt.Fprint(w, "<Error><Code>PermanentRedirect</Code></Error>")
	default:
		w.WriteHeader(http.StatusForbidden)
	}
}

func openRegional(t *testing.T, service *regionalStore, own string) subject {
	service.model = s3model.New(s3model.Behaviour{})
	s := openInProcess(t, anyEndpoint, service.serve)
	s.store.(*s3Store).options.Region = ""
	t.Setenv("AWS_REGION", own)
	return s
}

func TestFailedRegionLookup(t *testing.T) {
	for _, status := range []int{http.StatusForbidden, http.StatusNotFound, http.StatusServiceUnavailable} {
		t.Run(fmt.Sprint(status, "/own region"), func(t *testing.T) {
			service := &regionalStore{lookupStatus: status}
			openRegional(t, service, bucketRegion).create("a", "b")
			if service.lookups != 1 {
				t.Errorf("%d lookups of a region that works", service.lookups)
			}
		})
		t.Run(fmt.Sprint(status, "/redirect"), func(t *testing.T) {
			openRegional(t, &regionalStore{lookupStatus: status, redirects: true}, "us-west-1").create("a")
		})
		t.Run(fmt.Sprint(status, "/later lookup"), func(t *testing.T) {
			service := &regionalStore{lookupStatus: status}
			s := openRegional(t, service, "us-west-1")
			if s.put("a", "a") == nil {
				t.Fatal("the store has accepted the wrong region")
			}
			service.lookupStatus = http.StatusOK
			s.create("a")
		})
	}
}
