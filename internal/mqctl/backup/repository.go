package backup

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/klauspost/compress"
	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/mqctl/backup/bucket"
)

// The folders of a repository.
const (
	manifestFolder = "manifests"
	blockFolder    = "blocks"
	runningFolder  = "running"
)

// An id begins with the time at which its backup began, so ids sort by age.
const (
	idTime    = "20060102T150405.000Z"
	idPattern = `(\d{8}T\d{6}\.\d{3}Z-[0-9a-f]{6})`
)

// The names of objects. The package touches no object with another name.
var (
	manifestName = regexp.MustCompile(`^` + manifestFolder + `/` + idPattern + `$`)
	blockName    = regexp.MustCompile(`^` + blockFolder + `/` + idPattern + `/\d+$`)
	markerName   = regexp.MustCompile(`^` + runningFolder + `/` + idPattern + `$`)
)

func newID(now time.Time) string {
	var suffix [3]byte
	rand.Read(suffix[:])
	return fmt.Sprintf("%s-%x", now.UTC().Format(idTime), suffix)
}

// Began returns the time at which a backup began, to the millisecond. id is one of Repository.IDs.
func Began(id string) time.Time {
	began, _ := time.Parse(idTime, id[:len(idTime)]) // the zero time if the digits are no date
	return began
}

// objectMax limits the decompressed size of an object, in bytes. It is above the size of any message.
const objectMax = 1<<31 - 1

// parallelObjects is the number of objects that are read or written at the same time.
const parallelObjects = 4

// A Repository is a place with backups. Any goroutine may call its methods.
type Repository struct {
	bucket bucket.Bucket
	key    *Key // nil: the backups are not encrypted

	encoder, noiseEncoder *zstd.Encoder // see encoderFor
	decoder               *zstd.Decoder
}

// Open returns the Repository at a location, as for bucket.Open. key may be nil. Open creates nothing.
func Open(location string, key *Key) (*Repository, error) {
	b, err := bucket.Open(location)
	if err != nil {
		return nil, err
	}
	return newRepository(b, key), nil
}

func newRepository(b bucket.Bucket, key *Key) *Repository {
	// The options are valid. Neither an encoder nor the decoder has goroutines, because none is used for a stream.
	level, parallel := zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(parallelObjects)
	r := &Repository{bucket: b, key: key}
	r.encoder, _ = zstd.NewWriter(nil, level, parallel)
	r.noiseEncoder, _ = zstd.NewWriter(nil, level, parallel, zstd.WithNoEntropyCompression(true))
	r.decoder, _ = zstd.NewReader(nil,
		zstd.WithDecoderMaxMemory(objectMax), zstd.WithDecoderConcurrency(parallelObjects))
	return r
}

// encoderFor returns the encoder for raw. The records' headers repeat even if their bodies are compressed or encrypted.
// The usual encoder then tries Huffman codes for all bytes, which takes three times as long and saves nothing.
func (r *Repository) encoderFor(raw []byte) *zstd.Encoder {
	const sampleSize, noiseBits = 64 << 10, 7.6 // bytes; bits of entropy in a byte
	sample := raw[len(raw)/2 : min(len(raw)/2+sampleSize, len(raw))]
	if float64(compress.ShannonEntropyBits(sample)) > noiseBits*float64(len(sample)) {
		return r.noiseEncoder
	}
	return r.encoder
}

// String returns the location.
func (r *Repository) String() string { return r.bucket.String() }

// ErrDamaged is wrapped by the errors for an object that is missing, or that has other bytes than were written.
var ErrDamaged = errors.New("damaged")

// damaged is an error that wraps ErrDamaged, without the text of ErrDamaged.
type damaged string

func (e damaged) Error() string { return string(e) }
func (damaged) Unwrap() error   { return ErrDamaged }

// An ObjectError is an error about the contents of an object.
type ObjectError struct {
	Name string
	Err  error
}

func (e *ObjectError) Error() string { return e.Name + ": " + e.Err.Error() }
func (e *ObjectError) Unwrap() error { return e.Err }

// buffers has *[]byte.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// borrow returns an empty buffer, which the caller should give back with buffers.Put.
func borrow() *[]byte {
	b := buffers.Get().(*[]byte)
	*b = (*b)[:0]
	return b
}

// put compresses, encrypts and stores raw. It returns the size of the object.
func (r *Repository) put(ctx context.Context, name string, raw []byte) (size int64, err error) {
	data := borrow()
	defer buffers.Put(data)
	*data = r.encoderFor(raw).EncodeAll(raw, slices.Grow(*data, r.encoder.MaxEncodedSize(len(raw))))
	if r.key != nil {
		compressed := *data
		data = borrow()
		defer buffers.Put(data)
		*data, err = r.key.encrypt(*data, compressed)
		if err != nil {
			return 0, err
		}
	}
	return int64(len(*data)), r.bucket.Put(ctx, name, *data)
}

// get appends the contents of an object to buf. The error is an *ObjectError unless it says nothing about the object.
func (r *Repository) get(ctx context.Context, name string, buf []byte) (raw []byte, err error) {
	stored, decrypted := borrow(), borrow()
	defer buffers.Put(stored)
	defer buffers.Put(decrypted)
	*stored, err = r.bucket.Get(ctx, name, *stored)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, &ObjectError{name, errMissing}
	case errors.Is(err, syscall.EIO):
		return nil, &ObjectError{name, damaged("the disk cannot read it")}
	case err != nil:
		return nil, err
	}
	compressed, err := r.key.decrypt(*decrypted, *stored)
	if err != nil {
		return nil, &ObjectError{name, err}
	}
	if r.key != nil {
		*decrypted = compressed
	}
	raw, err = r.decoder.DecodeAll(compressed, buf)
	if err != nil {
		return nil, &ObjectError{name, errChecksum}
	}
	return raw, nil
}

const (
	errMissing  = damaged("it is missing")
	errChecksum = damaged("its checksum is wrong")
)

func digestOf(raw []byte) string {
	sum := xxh3.Hash128(raw).Bytes()
	return hex.EncodeToString(sum[:])
}

// readBlock appends all records of a block to buf, which is empty.
func (r *Repository) readBlock(ctx context.Context, b *Block, buf []byte) ([]byte, error) {
	raw, err := r.get(ctx, b.Name, slices.Grow(buf, b.RawSize))
	if errors.Is(err, ErrKey) || err == nil && digestOf(raw) != b.Digest { // the key has opened the manifest
		return nil, &ObjectError{b.Name, errChecksum}
	}
	return raw, err
}

// readLive is like readBlock, but leaves out the records that do not belong to the backup. It calls visit for each of
// the other records.
func (r *Repository) readLive(
	ctx context.Context, b *Block, buf []byte, visit func(*wire.Header, []byte),
) ([]byte, error) {
	raw, err := r.readBlock(ctx, b, buf)
	if err != nil {
		return nil, err
	}
	var found uint64
	raw, err = wire.Filter(raw, func(h *wire.Header, parts []byte) bool {
		if !b.Live.Has(h.Number) {
			return false
		}
		found++
		visit(h, parts)
		return true
	})
	if err != nil || found != b.Live.Len() {
		return nil, &ObjectError{b.Name, damaged("it lacks records that the manifest lists")}
	}
	return raw, nil
}

// idOf returns the id in the name of an object, or in the name of its leftover; "" if the name does not match.
func idOf(pattern *regexp.Regexp, name string) string {
	if found := pattern.FindStringSubmatch(strings.TrimSuffix(name, bucket.TemporarySuffix)); found != nil {
		return found[1]
	}
	return ""
}

// IDs returns the ids of all backups, oldest first.
func (r *Repository) IDs(ctx context.Context) (ids []string, err error) {
	objects, err := r.bucket.List(ctx, manifestFolder)
	for _, o := range objects {
		if manifestName.MatchString(o.Name) {
			ids = append(ids, idOf(manifestName, o.Name))
		}
	}
	slices.Sort(ids)
	return ids, err
}

// Exists reports whether a backup was ever begun in the repository, as far as its objects tell.
func (r *Repository) Exists(ctx context.Context) (bool, error) {
	for folder, pattern := range map[string]*regexp.Regexp{manifestFolder: manifestName, runningFolder: markerName} {
		objects, err := r.bucket.List(ctx, folder)
		known := func(o bucket.Object) bool { return idOf(pattern, o.Name) != "" }
		if err != nil || slices.ContainsFunc(objects, known) {
			return err == nil, err
		}
	}
	return false, nil
}

// ErrNewerFormat is the error for a backup that a later version of Warren has written.
var ErrNewerFormat = errors.New("it has a newer format: use the mqctl of the Warren that wrote it, or a later one")

// Load reads the manifest of a backup. id is one of IDs.
func (r *Repository) Load(ctx context.Context, id string) (*Manifest, error) {
	name := manifestFolder + "/" + id
	text, err := r.get(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	m := new(Manifest)
	err = json.Unmarshal(text, m) // a member of another type does not keep Format from being set
	switch {
	case m.Format > Format:
		return nil, &ObjectError{name, ErrNewerFormat}
	case err != nil || m.Format < 1 || m.ID != id || !m.valid():
		return nil, &ObjectError{name, damaged("it is not the manifest of this backup")}
	}
	return m, nil
}

// Each calls f with the manifest of each backup, oldest first, or with the *ObjectError for that manifest. It returns
// the first error of f or of the bucket. It skips backups that are forgotten meanwhile.
func (r *Repository) Each(ctx context.Context, f func(id string, m *Manifest, err error) error) error {
	ids, err := r.IDs(ctx)
	if err != nil {
		return err
	}
	for _, id := range ids {
		m, err := r.Load(ctx, id)
		switch {
		case errors.Is(err, errMissing):
			continue
		case err == nil || errors.As(err, new(*ObjectError)):
			err = f(id, m, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
