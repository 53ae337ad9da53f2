package backup

import (
	"context"
	"io"

	"redoubt"
	"redoubt/internal/operator/location"
	"redoubt/internal/system/console"
)

// Source names a backup or an archive to read.
type Source struct {
	Name     string
	Store    location.Store
	KeyFiles []string // files with private keys of age
}

func (s Source) keys() ([]string, error) { return location.ReadKeys("--identity", s.KeyFiles) }

// Decrypt returns the content of a backup that may be encrypted.
func (s Source) Decrypt(backup io.Reader) (io.Reader, error) {
	keys, err := s.keys()
	if err != nil {
		return nil, err
	}
	return redoubt.DecryptBackup(backup, keys...)
}

// AsArchive converts s to a redoubt.ArchiveSource.
func (s Source) AsArchive() (redoubt.ArchiveSource, error) {
	keys, err := s.keys()
	return redoubt.ArchiveSource{
		Location:   s.Name,
		S3Endpoint: s.Store.S3.Endpoint,
		S3Region:   s.Store.S3.Region,
		Identities: keys,
	}, err
}

// OpenArchive opens the source as an archive, which reports its work to bar.
func (s Source) OpenArchive(ctx context.Context, bar *console.GrowingProgress) (*redoubt.Archive, error) {
	source, err := s.AsArchive()
	if err != nil {
		return nil, err
	}
	source.Progress = bar.Report
	return redoubt.OpenArchive(ctx, source)
}
