package s3model

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// The name of the bucket, and the secret of every access key.
const (
	Bucket    = "backups"
	SecretKey = "secret"
)

// Server is a model of a service. It demands a signature on each request, and a checksum on each upload.
type Server struct {
	behaviour Behaviour

	mu          sync.Mutex
	keys        map[string][]version // the latest version is the last
	uploads     map[string]map[int][]byte
	lastID      int
	quota       int
	scanned     int // the bytes at the last Scan, or 0
	listingBody string
}

// New returns a server with an empty bucket.
func New(b Behaviour) *Server {
	return &Server{behaviour: b, keys: map[string][]version{}, uploads: map[string]map[int][]byte{}}
}

// Listen serves on a loopback address until the test ends, and returns the endpoint.
func (s *Server) Listen(t testing.TB) string {
	listener := httptest.NewServer(s)
	t.Cleanup(listener.Close)
	return listener.URL + s.behaviour.BasePath
}

// SetQuota limits the bytes of all versions, as MinIO does. 0 is no limit.
func (s *Server) SetQuota(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.quota = bytes
}

// Scan counts the bytes of a bucket that is not empty. From then on the quota applies to the last count, as in MinIO.
func (s *Server) Scan() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scanned = s.usage().Bytes
}

// SetListingBody makes the server answer listings with status 200 and this body, unless the body is empty.
func (s *Server) SetListingBody(body string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listingBody = body
}

// SetClass sets the storage class of the objects whose keys contain text.
func (s *Server) SetClass(text, class string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, versions := range s.keys {
		if strings.Contains(key, text) {
			versions[len(versions)-1].class = class
		}
	}
}

// Keys returns the sorted keys that contain text, excluding deleted objects.
func (s *Server) Keys(text string) (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range s.keysBelow("") {
		if s.current(key) != nil && strings.Contains(key, text) {
			keys = append(keys, key)
		}
	}
	return keys
}

// Usage is what a bucket holds, including what listings do not show.
type Usage struct{ Bytes, Markers, Uploads int }

// Usage returns the present usage.
func (s *Server) Usage() Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.usage()
}

func (s *Server) usage() Usage {
	u := Usage{Uploads: len(s.uploads)}
	for _, versions := range s.keys {
		for _, v := range versions {
			u.Bytes += len(v.content)
			if v.marker {
				u.Markers++
			}
		}
	}
	return u
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	sum := md5.Sum(body)
	path, inBucket := strings.CutPrefix(r.URL.Path, s.behaviour.BasePath+"/"+Bucket)
	key := strings.TrimPrefix(path, "/")
	reply := httptest.NewRecorder() // a slow client must not hold the lock
	switch {
	case !isSigned(r):
		deny(reply)
	case !inBucket:
		refuse(reply, http.StatusNotFound, "NoSuchBucket")
	case err != nil,
		r.Method == http.MethodPut && r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
		refuse(reply, http.StatusBadRequest, "BadDigest")
	default:
		s.route(reply, r, key, body)
	}
	if s.behaviour.BreaksDownloads && r.Method == http.MethodGet && key != "" && reply.Code == http.StatusOK {
		reply.Body.Truncate(reply.Body.Len() / 2)
	}
	maps.Copy(w.Header(), reply.Header())
	w.WriteHeader(reply.Code)
	_, _ = reply.Body.WriteTo(w) // the client may have gone
}

func (s *Server) route(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch query := r.URL.Query(); {
	case s.behaviour.NoVersionRights && (query.Has("versions") || query.Has("versionId")):
		deny(w)
	case r.Method == http.MethodPut && s.quota > 0 && cmp.Or(s.scanned, s.usage().Bytes)+len(body) >= s.quota:
		refuse(w, http.StatusBadRequest, "XMinioAdminBucketQuotaExceeded")
	case query.Has("location"):
		fmt.Fprint(w, "<LocationConstraint/>")
	case query.Has("list-type"):
		s.list(w, query)
	case query.Has("versions"):
		s.listVersions(w, query.Get("prefix"))
	case key == "":
		refuse(w, http.StatusNotImplemented, "NotImplemented")
	case query.Has("uploads") || query.Has("uploadId"):
		s.multipart(w, r, key, body)
	case r.Method == http.MethodPut:
		s.put(w, key, body, "")
	case r.Method == http.MethodDelete:
		s.delete(w, key, query.Get("versionId"))
	default:
		s.get(w, r, key)
	}
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}

func deny(w http.ResponseWriter) { refuse(w, http.StatusForbidden, "AccessDenied") }
