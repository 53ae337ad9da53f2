package main

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// file is one file of an archive.
type file struct {
	name string // slash-separated, below the archive's directory
	data []byte
	mode int64
}

// shipped lists the repository paths included in a release archive. The layout is preserved so that paths in the
// documentation are valid in both.
var shipped = []string{"CHANGELOG.md", "LICENSE", "NOTICE", noticesFile, "deploy", "docs"}

// readme is the README of archives.
const readme = "internal/release/README.md"

// contents are the files of an archive, in the order of their names.
func contents(root, binary string, generated []file) ([]file, error) {
	files := slices.Clone(generated)
	add := func(name, from string, mode int64) error {
		data, err := os.ReadFile(from)
		files = append(files, file{name: name, data: data, mode: mode})
		return err
	}
	err := errors.Join(add("redoubt", binary, 0o755), add("README.md", filepath.Join(root, readme), 0o644))
	list, listErr := run(nil, "git", append([]string{"-C", root, "ls-files"}, shipped...)...)
	err = errors.Join(err, listErr)
	for name := range strings.FieldsSeq(list) {
		err = errors.Join(err, add(name, filepath.Join(root, name), 0o644))
	}
	slices.SortFunc(files, func(a, b file) int { return cmp.Compare(a.name, b.name) })
	return files, err
}

// writeArchive writes files below the directory dir of a new archive. They all have the same date and no owner.
func writeArchive(to, dir string, date time.Time, files []file) (err error) {
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	zipped, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	if err != nil {
		return err
	}
	archive := tar.NewWriter(zipped)
	for _, file := range files {
		header := &tar.Header{
			Typeflag: tar.TypeReg,
			Name:     path.Join(dir, file.name),
			Size:     int64(len(file.data)),
			Mode:     cmp.Or(file.mode, 0o644),
			ModTime:  date.Truncate(time.Second),
			Format:   tar.FormatUSTAR,
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(file.data); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), zipped.Close())
}

// writeSums writes the checksums of all files in a directory, in the format of sha256sum -c.
func writeSums(dir string) error {
	entries, err := os.ReadDir(dir) // sorted by name
	if err != nil {
		return err
	}
	var sums strings.Builder
	for _, entry := range entries {
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(data), entry.Name())
	}
	return os.WriteFile(filepath.Join(dir, "SHA256SUMS"), []byte(sums.String()), 0o644)
}
