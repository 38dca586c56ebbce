// Package bucket stores named objects in a folder, or in an object store with the API of S3. internal/mqctl/backup
// keeps its backups in a Bucket. The package knows nothing of the objects' contents.
package bucket

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// A Bucket has objects, whose names consist of segments with slashes between them. Any goroutine may call its methods.
type Bucket interface {
	// Put stores an object whole or not at all, and returns when the object survives a power cut.
	Put(ctx context.Context, name string, data []byte) error
	// Get appends an object to buf. The error wraps fs.ErrNotExist if there is no such object.
	Get(ctx context.Context, name string, buf []byte) ([]byte, error)
	// List returns the objects below a folder, at any depth and in any order. A folder that does not exist is empty.
	// The result may have leftovers of a Put that was interrupted: their names end with TemporarySuffix.
	List(ctx context.Context, folder string) ([]Object, error)
	// Delete removes an object, if it exists.
	Delete(ctx context.Context, name string) error
	// String returns the location, for messages.
	String() string
}

// An Object describes an object of a Bucket.
type Object struct {
	Name     string
	Size     int64 // bytes
	Modified time.Time
}

// TemporarySuffix ends the name of an object that is being written.
const TemporarySuffix = ".tmp"

// IsRemote reports whether a location is a URL, and not a folder.
func IsRemote(location string) bool { return strings.Contains(location, "://") }

// Open returns the Bucket at a location: a folder, or s3://BUCKET/PREFIX. Open does no I/O on the Bucket.
func Open(location string) (Bucket, error) {
	rest, isS3 := strings.CutPrefix(location, "s3://")
	switch {
	case isS3:
		return openS3(rest, dialWithStallTimeout)
	case location == "" || IsRemote(location) || strings.HasPrefix(location, "s3:"):
		return nil, fmt.Errorf("'%s' is neither a folder nor like s3://bucket/prefix", location)
	}
	return folder(location), nil
}
