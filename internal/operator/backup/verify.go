package backup

import (
	"context"
	"fmt"
	"io"
	"os"

	"redoubt"
	"redoubt/internal/system/console"
)

// Verify reads a backup completely, and prints what it holds.
func Verify(ctx context.Context, from Source) error {
	r, size, err := from.Store.Get(ctx, from.Name)
	if err != nil {
		return err
	}
	defer r.Close()
	bar := console.NewProgress(from.Store.Env.Stderr(), size, "verify")
	plain, err := from.Decrypt(io.TeeReader(console.Interruptible(ctx, r), bar))
	if err != nil {
		return fmt.Errorf("%s: %w", from.Name, err)
	}
	h, whole, err := redoubt.VerifyBackup(plain, size)
	if err != nil {
		return fmt.Errorf("%s: %w", from.Name, err)
	}
	_ = bar.Finish()
	verdict := "is whole"
	if !whole {
		verdict = "has the right checksums, but its content was not checked"
	}
	fmt.Fprintf(from.Store.Env.Stdout(), "%s %s: log index %d of cluster %016x, made by node %d at %s\n",
		from.Name, verdict, h.Index, h.ClusterID,
		h.NodeID, h.Time.Format("2006-01-02 15:04:05 MST"))
	if !whole {
		fmt.Fprintf(from.Store.Env.Stderr(),
			"Only its checksums were checked: %s is not writable, or has too little free space to unpack it. "+
				"Set TMPDIR.\n", os.TempDir())
	}
	return nil
}
