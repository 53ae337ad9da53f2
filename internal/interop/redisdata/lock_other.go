//go:build !unix

package redisdata

import "os"

func awaitLock(*os.File) {}
