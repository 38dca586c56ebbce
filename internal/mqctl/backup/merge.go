package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// The log of an exchange is merged if the exchange exists, or if only a part of the log is wanted: see wire.Merge.

// ErrIncomplete is wrapped by the error of a restore that has failed after its commit.
var ErrIncomplete = errors.New("the queues are restored, but not all that belongs to them")

// chooseMerges decides which logs are merged, by a plan without any merges. It reports whether the request has changed.
func (s *restoration) chooseMerges(plan *wire.Plan) (changed bool) {
	exists := func(l *RestoredLog) bool { return slices.Contains(plan.Existing, l.Owner) }
	stores := map[string]bool{} // the vhosts whose MQTT stores are merged
	keep(&s.Logs, func(entry **RestoredLog) bool {
		switch l := *entry; {
		case l.partial && !plan.Merges:
			s.skip("what %s has for these queues: that needs a later cluster version", l.Owner)
			changed = true
			return false
		case plan.Merges && l.CanMerge() && (s.options.Queues != nil || l.partial || exists(l)):
			l.target.Merge, changed = true, true
			stores[l.VHost] = stores[l.VHost] || l.Kind == wire.KindMQTT
		}
		return true
	})
	// The entries of a session need its number before the commit, and only a queue with a log has one by then.
	for _, l := range s.emptySessions {
		if stores[l.VHost] {
			s.Logs = append(s.Logs, l)
		}
	}
	return changed
}

// merge takes a step for some logs, and returns those whose vhost does not exist yet.
func (s *restoration) merge(ctx context.Context, logs []*RestoredLog, messages bool) (later []*RestoredLog, _ error) {
	for _, l := range logs {
		if !l.target.Merge {
			continue
		}
		request := wire.Merge{Log: l.target, Messages: messages, Partial: l.partial, Queues: s.targets(l.VHost)}
		var merged wire.Merged
		path := s.path + client.Path("nodes", l.target.Node, "merge")
		if err := s.broker.api.Post(ctx, path, request, &merged); err != nil {
			return nil, fmt.Errorf("%s: node %s: %v", l.Owner, l.target.Node, err)
		}
		if merged.NoVHost {
			later = append(later, l)
		}
		l.Messages, s.Skipped = merged.Messages, append(s.Skipped, merged.LeftOut...)
	}
	return later, nil
}

// targets returns the restored queues of a vhost.
func (s *restoration) targets(vhost string) (list []wire.Target) {
	numbers, oldNames := map[string]uint64{}, map[string]string{}
	for _, l := range s.Logs {
		if l.VHost == vhost && !l.IsExchange() {
			numbers[l.Name] = l.target.Number
		}
	}
	for old, name := range s.newNames {
		oldNames[name] = old
	}
	for _, q := range s.doc.Queues {
		if q.VHost == vhost {
			old := cmp.Or(oldNames[q.Name], q.Name)
			list = append(list, wire.Target{Name: q.Name, InBackup: old, Number: numbers[q.Name]})
		}
	}
	return list
}

// finish commits the restore, between the two steps of its merges.
func (s *restoration) finish(ctx context.Context) error {
	later, err := s.merge(ctx, s.Logs, false)
	if err == nil {
		err = s.commit(ctx)
	}
	if err != nil {
		return err
	}
	_, err = s.merge(ctx, later, false)
	if err == nil {
		_, err = s.merge(ctx, s.Logs, true)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrIncomplete, err)
	}
	return nil
}

// skipUnmerged describes the merges of a dry run, which cannot know what they would add.
func (s *restoration) skipUnmerged() {
	for _, l := range s.Logs {
		if l.target.Merge && l.Messages > 0 {
			s.skip("messages of %s (%d): a dry run cannot tell which of them it would get", l.Owner, l.Messages)
			l.Messages = 0
		}
	}
}
