package archive

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"redoubt/internal/archive/objectstore"
)

const shardPrefix = "shard-"

// ShardStore returns the part of a location that holds the archive of a shard. The home shard, which is shard 1, keeps
// the archive that it had before sharding was turned on. So does a cluster without shards, which is shard 0.
func ShardStore(location objectstore.Store, shard uint32) objectstore.Store {
	if shard <= 1 {
		return location
	}
	return objectstore.Below(location, fmt.Sprint(shardPrefix, shard))
}

// ListShards returns the shards other than the home shard that have objects at a location.
func ListShards(ctx context.Context, location objectstore.Store) (shards []uint32, _ error) {
	// Each listing skips the last directory, since "0" is the character after the slash. No name is "shard-N0" itself.
	for after := shardPrefix; after != ""; {
		objects := location.List(ctx, shardPrefix, after)
		after = ""
		for o, err := range objects {
			if err != nil {
				return nil, fmt.Errorf("list the shards of %s: %w", location, err)
			}
			if dir, _, isDir := strings.Cut(o.Name, "/"); isDir {
				if id, err := strconv.ParseUint(dir[len(shardPrefix):], 10, 32); err == nil && id > 1 {
					shards = append(shards, uint32(id))
				}
				after = dir + "0"
				break
			}
		}
	}
	return shards, nil
}
