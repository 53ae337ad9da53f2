//go:build linux

package kube

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	apps "k8s.io/api/apps/v1"
	rbac "k8s.io/api/rbac/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Each pod with a token has an API server on its own loopback interface, for which the certificate of httptest is
// valid.
const (
	apiHost    = "127.0.0.1"
	apiPort    = "443"
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"
)

// serveAPI lets the pod get and delete the StatefulSets that its Roles name. It runs in the sandbox.
func (p *pod) serveAPI() error {
	c := p.cluster
	if !valueOr(p.template.Spec.AutomountServiceAccountToken, true) {
		return nil
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(apiHost, apiPort))
	if err != nil {
		return err
	}
	token := rand.Text()
	mux := http.NewServeMux()
	mux.HandleFunc("/apis/apps/v1/namespaces/"+c.config.Namespace+"/statefulsets/{name}",
		func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") != "Bearer "+token {
				refuse(w, http.StatusUnauthorized)
				return
			}
			c.serveStatefulSet(w, r, p.template.Spec.ServiceAccountName)
		})
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: mux}}
	server.StartTLS()
	context.AfterFunc(p.ctx, server.Close)
	return errors.Join(
		writeFile(p.path(accountDir+"token"), token),
		writeFile(p.path(accountDir+"namespace"), c.config.Namespace),
		writeFile(p.path(accountDir+"ca.crt"),
			string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))))
}

func (c *Cluster) serveStatefulSet(w http.ResponseWriter, r *http.Request, account string) {
	options := meta.DeleteOptions{
		PropagationPolicy: new(meta.DeletionPropagation(r.URL.Query().Get("propagationPolicy"))),
	}
	_ = json.NewDecoder(r.Body).Decode(&options) // the body is optional
	c.mu.Lock()
	defer c.mu.Unlock()
	set := get[apps.StatefulSet](c, r.PathValue("name")).DeepCopy()
	switch {
	case !c.authorizes(account, strings.ToLower(r.Method), r.PathValue("name")):
		refuse(w, http.StatusForbidden)
		return
	case set == nil:
		refuse(w, http.StatusNotFound)
		return
	case r.Method != http.MethodDelete:
		for _, p := range c.pods {
			if p.owner != nil && p.owner.Name == set.Name && p.ready() {
				set.Status.ReadyReplicas++
			}
		}
	case *options.PropagationPolicy == meta.DeletePropagationForeground:
		set.DeletionTimestamp = new(meta.Now())
		c.objects[keyOf(set)] = set
	default:
		delete(c.objects, keyOf(set))
	}
	_ = json.NewEncoder(w).Encode(set) // the client notices a failure
}

func refuse(w http.ResponseWriter, code int) {
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(meta.Status{
		Status:  meta.StatusFailure,
		Code:    int32(code),
		Message: http.StatusText(code),
	})
}

func (c *Cluster) authorizes(account, verb, set string) bool {
	isAccount := func(s rbac.Subject) bool { return s.Kind == rbac.ServiceAccountKind && s.Name == account }
	allows := func(r rbac.PolicyRule) bool {
		return slices.Contains(r.APIGroups, apps.GroupName) && slices.Contains(r.Resources, "statefulsets") &&
			slices.Contains(r.Verbs, verb) && (len(r.ResourceNames) == 0 || slices.Contains(r.ResourceNames, set))
	}
	return slices.ContainsFunc(list[*rbac.RoleBinding](c), func(binding *rbac.RoleBinding) bool {
		role := get[rbac.Role](c, binding.RoleRef.Name)
		return role != nil && slices.ContainsFunc(binding.Subjects, isAccount) &&
			slices.ContainsFunc(role.Rules, allows)
	})
}
