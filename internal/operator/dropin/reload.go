package dropin

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"

	"go.uber.org/zap"

	"redoubt/internal/interop/redisdata"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/offline"
	"redoubt/internal/operator/advice"
	"redoubt/internal/system/failpoint"
)

// Reload replaces the node's data by Redis's files if only those have changed since the last save. It runs before the
// node opens its data.
func (in *Instance) Reload(ctx context.Context) error {
	env, root := in.settings.Env, in.dir.DataDir()
	if !datadir.HasData(root) {
		return nil
	}
	source, err := in.resolve()
	if err != nil || source.Path == "" {
		return advice.ToolError(err)
	}
	in.log.Warn("Redis's files have changed since the node saved all its data, and replace that data",
		zap.String("file", source.Path))
	setAside, err := datadir.FillOver(env.FS, rand.Uint64, root, env.Wall(), in.loader().builder(ctx, source))
	if err := failpoint.ReloadCommitted.After(err); err != nil {
		return err
	}
	in.log.Warn("the previous data of the node was set aside; delete it when you no longer need it",
		zap.String("path", setAside), zap.Int64("bytes of all that is set aside", sizeOf(filepath.Dir(setAside))))
	return nil
}

func (in *Instance) resolve() (source redisdata.Source, err error) {
	env := in.settings.Env
	data, err := datadir.Lock(env.FS, rand.Uint64, in.dir.DataDir())
	if err != nil {
		return source, nil // the node waits for the directory or reports the error, and Confirm checks the files
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	lastWrite := func() (uint64, error) { return offline.LastWrite(data, env.Boot()) }
	_ = data.ReadIdentity() // the node reports a damaged one
	return in.dir.Resolve(data.Identity().Incarnation, lastWrite, in.settings.Config.Archive != "")
}

// sizeOf returns the size of the readable files below a directory.
func sizeOf(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return nil
	})
	return size
}
