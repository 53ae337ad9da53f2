// Package kube is a minimal Kubernetes API client that reads and deletes StatefulSets during a restore.
package kube

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

var errNotFound = errors.New("not found")

// Client acts in one namespace. It is for short tasks, because it never renews its token.
type Client struct {
	http  *http.Client
	sets  string // the URL of the StatefulSets
	token string
}

// InPod returns a client for the namespace of the pod in which the program runs. timeout bounds each request.
func InPod(accountDir string, timeout time.Duration) (*Client, error) {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	port := os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil,
			errors.New("not running in a Kubernetes pod: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set")
	}
	account := map[string]string{}
	for _, name := range []string{"token", "namespace", "ca.crt"} {
		content, err := os.ReadFile(filepath.Join(accountDir, name))
		if err != nil {
			return nil, fmt.Errorf("read the service account: %w", err)
		}
		account[name] = strings.TrimSpace(string(content))
	}
	roots := x509.NewCertPool()
	hasRoots := roots.AppendCertsFromPEM([]byte(account["ca.crt"]))
	if !hasRoots {
		return nil, fmt.Errorf("%s has no certificate", filepath.Join(accountDir, "ca.crt"))
	}
	return &Client{
		http: &http.Client{Timeout: timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		sets: "https://" + net.JoinHostPort(host, port) + "/apis/apps/v1/namespaces/" + account["namespace"] +
			"/statefulsets/",
		token: account["token"],
	}, nil
}

type statefulSet struct {
	Metadata struct{ DeletionTimestamp string }
	Spec     struct {
		PersistentVolumeClaimRetentionPolicy struct{ WhenDeleted string }
		VolumeClaimTemplates                 []struct{}
	}
	Status struct{ ReadyReplicas int }
}

// Set is the state of a StatefulSet.
type Set struct {
	Exists        bool
	IsEnding      bool // its deletion has begun
	HasClaims     bool // the data outlives the pods
	DeletesClaims bool // the data does not outlive the StatefulSet
	Ready         int
}

// Describe returns the state of a StatefulSet, which is zero if there is none.
func (c *Client) Describe(ctx context.Context, set string) (Set, error) {
	var object statefulSet
	body, err := c.do(ctx, http.MethodGet, set, "")
	if err == nil {
		err = json.Unmarshal(body, &object)
	}
	switch {
	case errors.Is(err, errNotFound):
		return Set{}, nil
	case err != nil:
		return Set{}, fmt.Errorf("get the StatefulSet %s: %w", set, err)
	}
	return Set{
		Exists:        true,
		IsEnding:      object.Metadata.DeletionTimestamp != "",
		HasClaims:     len(object.Spec.VolumeClaimTemplates) > 0,
		DeletesClaims: object.Spec.PersistentVolumeClaimRetentionPolicy.WhenDeleted == "Delete",
		Ready:         object.Status.ReadyReplicas,
	}, nil
}

// Delete begins to delete a StatefulSet, which exists until all its pods have ended.
func (c *Client) Delete(ctx context.Context, set string) error {
	_, err := c.do(ctx, http.MethodDelete, set,
		`{"apiVersion":"v1","kind":"DeleteOptions","propagationPolicy":"Foreground"}`)
	if err != nil && !errors.Is(err, errNotFound) {
		return fmt.Errorf("delete the StatefulSet %s: %w", set, err)
	}
	return nil
}

func (c *Client) do(ctx context.Context, method, set, content string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.sets+url.PathEscape(set), strings.NewReader(content))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	request.Header.Set("Accept", "application/json")
	request.Header.Set("Content-Type", "application/json")
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode < http.StatusMultipleChoices {
		return body, err
	}
	if response.StatusCode == http.StatusNotFound {
		return nil, errNotFound
	}
	var status struct{ Message string }
	_ = json.Unmarshal(body, &status) // a proxy may answer in another format
	return nil, fmt.Errorf("%s: %s", response.Status, status.Message)
}
