//go:build !linux

package perf

import "os"

// syncData waits until the data written to f are on disk.
func syncData(f *os.File) error { return f.Sync() }
