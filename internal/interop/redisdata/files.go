package redisdata

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Files maps paths relative to the directory to their fingerprints.
type Files map[string]fingerprint

type fingerprint struct {
	Size     int64  `json:"size"`
	Modified int64  `json:"modified"`
	SHA256   string `json:"sha256"`
}

func fingerprintOf(info fs.FileInfo, sum string) fingerprint {
	return fingerprint{Size: info.Size(), Modified: info.ModTime().UnixNano(), SHA256: sum}
}

// changed returns the sorted names of the files whose content is in none of the known sets, or nil.
func (f Files) changed(known ...Files) (names []string) {
	for name, now := range f {
		if !slices.ContainsFunc(known, func(k Files) bool { return k[name].SHA256 == now.SHA256 }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (d *Dir) path(name string) string { return filepath.Join(d.Dir, name) }

// dump is the name of the dump. Redis loads none if dbfilename is empty, but that may change before it runs again.
func (d *Dir) dump() string { return cmp.Or(d.DumpName, "dump.rdb") }

func (d *Dir) manifest() string { return filepath.Join(d.AppendDir, d.AppendName+".manifest") }

// isLoaded reports whether a file is of the kind that Redis loads with this configuration.
func (d *Dir) isLoaded(name string) bool {
	if d.AppendOnly {
		return name != d.dump()
	}
	return name == d.DumpName
}

// choice returns the path of the file that Redis would load, or "".
func (d *Dir) choice() string {
	candidates := []string{d.DumpName}
	if d.AppendOnly {
		candidates = []string{d.manifest(), d.AppendName}
	}
	for _, name := range candidates {
		if _, err := os.Lstat(d.path(name)); name != "" && !errors.Is(err, fs.ErrNotExist) {
			return d.path(name)
		}
	}
	return ""
}

// partSuffix matches what follows appendfilename in the name of a file in the append-only directory. It is empty for
// the single file of Redis 6 after Redis 7 has moved it there.
var partSuffix = regexp.MustCompile(`^(?:\.manifest|\.(\d+)\.(?:base|incr)\.(?:rdb|aof))?$`)

// names lists the files that may exist. It covers both the dump and the append-only files, since appendonly may differ
// when Redis runs again.
func (d *Dir) names() ([]string, error) {
	names := []string{d.dump(), d.AppendName}
	entries, err := os.ReadDir(d.path(d.AppendDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		if suffix, ok := strings.CutPrefix(entry.Name(), d.AppendName); ok && partSuffix.MatchString(suffix) {
			names = append(names, filepath.Join(d.AppendDir, entry.Name()))
		}
	}
	return names, nil
}

// fingerprints describes the current files. It reads only those whose size or modification time differs from the known
// ones, as after a copy of the volume.
func (d *Dir) fingerprints(known ...Files) (Files, error) {
	names, err := d.names()
	if err != nil {
		return nil, err
	}
	files := Files{}
	for _, name := range names {
		info, err := os.Stat(d.path(name))
		if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
			continue
		}
		if err != nil {
			return nil, err
		}
		sum := ""
		for _, k := range known {
			if k[name] == fingerprintOf(info, k[name].SHA256) {
				sum = k[name].SHA256
			}
		}
		if sum == "" {
			if sum, err = hashFile(d.path(name)); err != nil {
				return nil, err
			}
		}
		files[name] = fingerprintOf(info, sum)
	}
	return files, nil
}

func hashFile(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return hex.EncodeToString(hash.Sum(nil)), err
}
