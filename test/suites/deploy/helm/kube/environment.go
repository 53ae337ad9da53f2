//go:build linux

package kube

import (
	"maps"
	"strings"

	core "k8s.io/api/core/v1"
)

// environment has the variables of a container.
type environment map[string]string

// expand replaces the references of the form $(NAME).
func (e environment) expand(text string) string {
	pairs := []string{"$$", "$"}
	for name, value := range e {
		pairs = append(pairs, "$("+name+")", value)
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

func (e environment) list() (variables []string) {
	for name, value := range e {
		variables = append(variables, name+"="+value)
	}
	return variables
}

// environment returns the variables for a start at this moment, and whether their sources exist. The caller holds the
// lock.
func (p *pod) environment() (env environment, complete bool) {
	c := p.cluster
	env = environment{"HOSTNAME": p.name, "KUBERNETES_SERVICE_HOST": apiHost, "KUBERNETES_SERVICE_PORT": apiPort}
	for _, source := range p.container().EnvFrom {
		if configMap := get[core.ConfigMap](c, source.ConfigMapRef.Name); configMap != nil {
			maps.Copy(env, configMap.Data)
		} else if !valueOr(source.ConfigMapRef.Optional, false) {
			return nil, false
		}
	}
	fields := map[string]string{
		"metadata.name": p.name, "metadata.namespace": c.config.Namespace, "spec.nodeName": p.machine,
		"status.podIP": p.sandbox.addr.String(),
	}
	for _, variable := range p.container().Env {
		switch from := variable.ValueFrom; {
		case from == nil:
			env[variable.Name] = env.expand(variable.Value)
		case from.FieldRef != nil:
			env[variable.Name] = fields[from.FieldRef.FieldPath]
		case from.ConfigMapKeyRef != nil:
			ref := from.ConfigMapKeyRef
			if value, ok := valueOr(get[core.ConfigMap](c, ref.Name), core.ConfigMap{}).Data[ref.Key]; ok {
				env[variable.Name] = value
			} else if !valueOr(ref.Optional, false) {
				return nil, false
			}
		default:
			if value, ok := c.secretData(from.SecretKeyRef.Name)[from.SecretKeyRef.Key]; ok {
				env[variable.Name] = string(value)
			} else if !valueOr(from.SecretKeyRef.Optional, false) {
				return nil, false
			}
		}
	}
	return env, true
}

// secretData returns the content of a Secret, or nil if there is no such Secret. The caller holds the lock.
func (c *Cluster) secretData(name string) map[string][]byte {
	return valueOr(get[core.Secret](c, name), core.Secret{}).Data
}
