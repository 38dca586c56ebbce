//go:build !linux

package machine

// Allocate extends the file to size bytes. Unlike on Linux, the blocks are only allocated when they are written.
func (f OSFile) Allocate(size int64) error {
	n, err := f.Size()
	if err != nil || n >= size {
		return err
	}
	return f.Truncate(size)
}

// Sync makes everything written durable.
func (f OSFile) Sync() error { return f.File.Sync() }
