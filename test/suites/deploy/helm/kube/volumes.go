//go:build linux

package kube

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"
)

// path returns where a file of the container is.
func (p *pod) path(name string) string { return filepath.Join(p.dir, "root", name) }

func (p *pod) fsGroup() int { return int(valueOr(p.template.Spec.SecurityContext.FSGroup, 0)) }

// createRoot builds the file system of the container. It runs in the sandbox, which alone sees the mounts.
func (p *pod) createRoot() error {
	syscall.Umask(0o022)
	host := p.name
	if p.owner != nil {
		host = fmt.Sprintf("%s.%s.%s %[1]s", p.name, p.owner.Spec.ServiceName, p.cluster.domain())
	}
	executable := p.path(programDir + "/" + program)
	err := errors.Join(
		writeFile(p.path("/etc/hosts"), fmt.Sprintf("127.0.0.1 localhost\n%s %s\n", p.sandbox.addr, host)),
		writeFile(p.path("/etc/resolv.conf"), p.cluster.resolvConf()),
		writeFile(executable, ""),
		syscall.Mount(p.image().Program, executable, "", syscall.MS_BIND, ""),
		os.Mkdir(p.path("/proc"), 0o555),
		syscall.Mount("proc", p.path("/proc"), "proc", syscall.MS_RDONLY, ""),
		p.serveAPI())
	mode := fs.FileMode(0o755)
	if valueOr(p.container().SecurityContext.ReadOnlyRootFilesystem, false) {
		mode = 0o555
	}
	for _, dir := range []string{"/data", "/archive", "/tmp"} {
		err = errors.Join(err, makeDir(p.path(dir), imageUser, imageUser, mode))
	}
	for _, mount := range p.container().VolumeMounts {
		err = errors.Join(err, p.mount(mount))
	}
	return err
}

func (p *pod) mount(mount core.VolumeMount) error {
	source, err := p.volume(mount.Name)
	if err != nil {
		return err
	}
	target := p.path(mount.MountPath)
	err = errors.Join(os.MkdirAll(target, 0o755), syscall.Mount(source, target, "", syscall.MS_BIND, ""))
	if err != nil || !mount.ReadOnly {
		return err
	}
	return syscall.Mount("", target, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, "")
}

// volume prepares a volume, and returns its directory.
func (p *pod) volume(name string) (string, error) {
	named := func(claim core.PersistentVolumeClaim) bool { return claim.Name == name }
	if p.owner != nil && slices.ContainsFunc(p.owner.Spec.VolumeClaimTemplates, named) {
		dir := p.cluster.ClaimDir(name + "-" + p.name)
		return dir, makeDir(dir, 0, p.fsGroup(), fs.ModeSetgid|0o775)
	}
	for _, v := range p.template.Spec.Volumes {
		switch {
		case v.Name != name:
		case v.PersistentVolumeClaim != nil:
			return p.cluster.ClaimDir(v.PersistentVolumeClaim.ClaimName), nil
		case v.EmptyDir != nil:
			return p.volumeDir(v), makeDir(p.volumeDir(v), 0, p.fsGroup(), 0o777)
		case v.Secret != nil:
			return p.volumeDir(v), p.projectSecret(v)
		}
	}
	return "", fmt.Errorf("%s has no volume %s of a known type", p.name, name)
}

func (p *pod) volumeDir(v core.Volume) string { return filepath.Join(p.dir, "volumes", v.Name) }

// volumesExist reports whether the Secrets that the pod must mount exist. The caller holds the lock.
func (p *pod) volumesExist() bool {
	return !slices.ContainsFunc(p.template.Spec.Volumes, func(v core.Volume) bool {
		return v.Secret != nil && !valueOr(v.Secret.Optional, false) && p.cluster.secretData(v.Secret.SecretName) == nil
	})
}

func (p *pod) refreshSecrets() {
	for sleep(p.ctx, p.cluster.delayBetween(60*time.Second, 90*time.Second)) {
		for _, v := range p.template.Spec.Volumes {
			if v.Secret != nil {
				p.cluster.report(p.projectSecret(v))
			}
		}
	}
}

func (p *pod) secretFiles(source *core.SecretVolumeSource) map[string][]byte {
	p.cluster.mu.Lock()
	defer p.cluster.mu.Unlock()
	data := p.cluster.secretData(source.SecretName)
	if len(source.Items) == 0 {
		return data
	}
	files := map[string][]byte{}
	for _, item := range source.Items {
		if content, ok := data[item.Key]; ok {
			files[item.Path] = content
		}
	}
	return files
}

// projectSecret replaces all files of a Secret at once, as the kubelet does: they are links into the linked directory
// "..data".
func (p *pod) projectSecret(v core.Volume) error {
	dir := p.volumeDir(v)
	files := p.secretFiles(v.Secret)
	if len(files) == 0 || reflect.DeepEqual(files, p.projected[v.Name]) {
		return os.MkdirAll(dir, 0o755)
	}
	if p.projected[v.Name] != nil {
		p.cluster.Logf("%s gets the changed Secret %s", p.name, v.Secret.SecretName)
	}
	mode := fs.FileMode(valueOr(v.Secret.DefaultMode, 0o644))
	if p.fsGroup() != 0 {
		mode |= 0o440
	}
	version := fmt.Sprint("..", time.Now().UnixNano())
	err := makeDir(filepath.Join(dir, version), 0, p.fsGroup(), fs.ModeSetgid|0o755)
	for name, content := range files {
		file := filepath.Join(dir, version, name)
		err = errors.Join(err, os.WriteFile(file, content, mode), os.Chmod(file, mode),
			replaceLink("..data/"+name, filepath.Join(dir, name)))
	}
	p.projected[v.Name] = files
	return errors.Join(err, replaceLink(version, filepath.Join(dir, "..data")))
}

func replaceLink(target, link string) error {
	return errors.Join(os.Symlink(target, link+".new"), os.Rename(link+".new", link))
}

func makeDir(dir string, user, group int, mode fs.FileMode) error {
	return errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, user, group), os.Chmod(dir, mode))
}

func writeFile(file, text string) error {
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644))
}
