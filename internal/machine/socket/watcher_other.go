//go:build !linux

package socket

import "errors"

// A Watcher exists only on Linux, where its methods are documented.
type Watcher struct{}

// NewWatcher fails.
func NewWatcher() (*Watcher, error) { return nil, errors.ErrUnsupported }

// Watch fails.
func (*Watcher) Watch(*Conn, uint64) error { return errors.ErrUnsupported }

// Run returns at once.
func (*Watcher) Run(func(id uint64)) {}

// Close does nothing.
func (*Watcher) Close() {}

// Discard discards nothing.
func (*Conn) Discard(string) bool { return false }
