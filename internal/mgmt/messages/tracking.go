package messages

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// Stored offsets and publishing ids of streams, and the producers that other queues know for deduplication.

var errNoStreamLeader = rest.NewError(http.StatusServiceUnavailable, "service_unavailable",
	"The stream leader is not available")

// forwardToStreamLeader forwards the request to the leader of a stream that this node does not serve.
func forwardToStreamLeader(r *rest.Request, q *broker.Queue) error {
	if leader := r.Copies(q).Leader; !r.Forwarded() && slices.Contains(r.Peers(), leader) {
		return r.Forward(leader)
	}
	return errNoStreamLeader
}

// getTracking responds with a stream's stored offsets, and the highest ids of its named publishers. If several users
// use the same name, the newest value is shown for the name. The member users, which is Warren's own, has the values of
// each user.
func getTracking(r *rest.Request) error {
	q, err := r.Queue()
	if err != nil || !q.IsStream() {
		return rest.ErrNotFound
	}
	records, served := q.AsStream().TrackingRecords()
	if !served {
		return forwardToStreamLeader(r, q)
	}
	byUser := map[string][]chunk.TrackingRecord{}
	for _, m := range records {
		if m.Owner != "" {
			byUser[m.Owner] = append(byUser[m.Owner], m)
		}
	}
	return r.WriteObject(func(e *view.Encoder) {
		writeTrackingRecords(e, records)
		if len(byUser) == 0 || !e.Object("users") {
			return
		}
		for _, user := range slices.Sorted(maps.Keys(byUser)) {
			if e.Object(user) {
				writeTrackingRecords(e, byUser[user])
				e.End()
			}
		}
		e.End()
	})
}

// writeTrackingRecords writes the members offsets and writers. Of the records with one name the last counts.
func writeTrackingRecords(e *view.Encoder, records []chunk.TrackingRecord) {
	put := func(member string, kind chunk.Kind) {
		if !e.Object(member) {
			return
		}
		values := map[string]uint64{}
		for _, m := range records {
			if m.Kind == kind {
				values[m.Reference] = m.Value
			}
		}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			e.Uint(name, values[name])
		}
		e.End()
	}
	put("offsets", chunk.Offset)
	put("writers", chunk.Sequence)
}

// deleteTrackingTimeout is how long a deletion waits for its commit.
const deleteTrackingTimeout = 30 * time.Second

// deleteTracking deletes stored offsets and publishing ids of a stream, or producers of another queue.
func deleteTracking(r *rest.Request, q *broker.Queue) error {
	if err := r.Access().MayConfigure(auth.Queue, q.Config().Name); err != nil {
		return err
	}
	which, keep, err := trackingFilter(r, q)
	if err != nil {
		return err
	}
	var n int
	switch {
	case !q.IsStream():
		n, err = q.ForgetProducers(keep)
	case q.StatsSnapshot().Proxied:
		return forwardToStreamLeader(r, q)
	default:
		untilStopped, done := r.UntilStopped()
		defer done()
		ctx, cancel := context.WithTimeout(untilStopped, deleteTrackingTimeout)
		defer cancel()
		n, err = q.AsStream().DeleteTracking(ctx, which, keep)
		if err != nil && ctx.Err() != nil {
			return errNoStreamLeader
		}
	}
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) { e.Int("deleted", int64(n)) })
}

// trackingFilter parses the query of deleteTracking. A query that is missing or misspelt must not delete everything.
func trackingFilter(r *rest.Request, q *broker.Queue) (which func(chunk.Key) bool, keep int, err error) {
	known, query := []string{"keep"}, r.URL.Query()
	if q.IsStream() {
		known = append(known, "type", "name", "user")
	}
	if err := r.OnlyQuery(append(known, "partition")...); err != nil {
		return nil, 0, err
	}
	if !query.Has("keep") && !query.Has("name") && !query.Has("user") {
		return nil, 0, rest.BadRequest("say what to delete with %q; keep=0 deletes all", known)
	}
	if query.Has("keep") {
		keep, err = strconv.Atoi(query.Get("keep"))
		if err != nil || keep < 0 {
			return nil, 0, rest.BadRequest("keep must be a whole number of at least 0")
		}
	}
	kind, name, owner := query.Get("type"), query.Get("name"), stream.TrackingOwner(query.Get("user"))
	if query.Has("type") && kind != "offset" && kind != "writer" {
		return nil, 0, rest.BadRequest("type must be offset or writer")
	}
	return func(key chunk.Key) bool {
		return (kind == "" || (kind == "writer") == (key.Kind == chunk.Sequence)) &&
			(!query.Has("name") || key.Reference == name) && (!query.Has("user") || key.Owner == owner)
	}, keep, nil
}
