package groups

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/container"
)

// Merge is the transfer.Merger for the log of a coordinator. It restores the offsets in the restored streams.
func Merge(ctx context.Context, m *transfer.Merge) error {
	const groupsAtOnce, timeout = 64, 30 * time.Second // the groups share a sync of the disk
	if m.Messages {
		return nil
	}
	saved := map[string]map[string]*record{} // by the names of the group and the stream
	err := m.Read(func(body []byte) bool {
		r := new(record)
		if json.Unmarshal(body, r) != nil {
			return false
		}
		if offsets := saved[r.Group]; r.Offset != nil {
			container.Put(&offsets, r.Offset.Stream, r)
			saved[r.Group] = offsets
		} else if r.deletes() {
			delete(saved, r.Group)
		}
		return true
	})
	if err != nil {
		return err
	}
	var all errgroup.Group
	all.SetLimit(groupsAtOnce)
	others := 0
	for name, offsets := range saved {
		r := &Request{Operation: Restore, Group: name}
		for stream, one := range offsets {
			if to := m.Restored[stream]; to.Number != 0 {
				r.User, r.Offsets = one.User, append(r.Offsets, Offset{
					Stream: to.Name, Number: to.Number, Log: to.Number, Next: one.Offset.Next,
				})
			}
		}
		others += len(offsets) - len(r.Offsets)
		if r.Offsets == nil {
			continue
		}
		all.Go(func() error { // ends with the coordinator's answer, or with the timeout
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			if err := Coordinate(ctx, m.VHost, r).Code.Err(); err != nil {
				return fmt.Errorf("the offsets of the group '%s' cannot be stored: %w", name, err)
			}
			return nil
		})
	}
	if !m.Partial {
		m.LeaveOut(others, "committed offsets", "their streams are not restored")
	}
	return all.Wait()
}
