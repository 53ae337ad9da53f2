package objectstore

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestErrorBodyIsNoEmptyListing(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for body, isListing := range map[string]bool{
		`<?xml version="1.0"?><ListBucketResult></ListBucketResult>`: true,
		"<Error><Code>AccessDenied</Code></Error>":                   false,
		"<html>Please log in</html>":                                 false,
	} {
		storage := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
		t.Cleanup(storage.Close)
		s, err := NewS3("bucket", "", S3Options{Endpoint: storage.URL, Region: "there"})
		if err != nil {
			t.Fatal(err)
		}
		for _, err = range s.List(t.Context(), "", "") {
		}
		if (err == nil) != isListing {
			t.Errorf("with the body %s: %v", body, err)
		}
	}
}
