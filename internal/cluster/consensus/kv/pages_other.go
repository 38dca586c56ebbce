//go:build !linux

package kv

// cacheInPages is needed only on Linux.
func cacheInPages(string, int64) {}
