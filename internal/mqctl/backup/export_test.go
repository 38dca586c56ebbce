package backup

import (
	"context"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/backup/bucket"
)

// The tests are outside the package, because they start nodes, and a node imports it.

const (
	ManifestFolder, RunningFolder, BlockFolder = manifestFolder, runningFolder, blockFolder
	AgeMagic, AbandonedAfter                   = ageMagic, abandonedAfter
)

var (
	NewRepository, NewID, BlockName = newRepository, newID, blockName
	Blocks, ReadLive, Put           = (*Manifest).blocks, (*Repository).readLive, (*Repository).put
	ErrForgotten                    = errForgotten
)

func QueueOwner(vhost, queue string) wire.Owner { return queueOwner(name{vhost, queue}) }

func Poster(api *client.Client) func(ctx context.Context, path string, in, out any) error {
	return newBroker(api, 0).post
}

func (r *Repository) Bucket() bucket.Bucket { return r.bucket }

func (r *Repository) WithBucket(b bucket.Bucket) *Repository { return newRepository(b, r.key) }

func (r *Repository) CreateWithBlocks(
	ctx context.Context, api *client.Client, o CreateOptions, size int,
) (*Manifest, error) {
	return (&creation{options: o, repo: r, broker: newBroker(api, 0), blockSize: size}).run(ctx)
}
