package state

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// Merge is the transfer.Merger for the log of a store.
func Merge(ctx context.Context, m *transfer.Merge) error {
	saved := &backup{Retained: map[string]write{}, Entries: map[string][]write{}}
	if err := m.Read(saved.Apply); err != nil {
		return err
	}
	if m.Messages {
		return mergeRetained(ctx, m, saved)
	}
	return mergeSessions(ctx, m, saved)
}

func writerFor(v *broker.VHost) transfer.MergeWriter {
	return transfer.MergeWriter{Open: func() (*broker.Queue, error) {
		s, err := openStore(v)
		if err != nil {
			return nil, err
		}
		return s.Queue, nil
	}}
}

// mergeSessions restores the entries of the restored MQTT sessions: shared subscriptions, and the state of QoS 2.
func mergeSessions(ctx context.Context, m *transfer.Merge, saved *backup) error {
	out, groups := writerFor(m.VHost), map[string]bool{}
	for name, entries := range saved.Entries {
		session := m.Restored[name]
		if session.Number == 0 || len(entries) == 0 {
			continue
		}
		store, err := openStore(m.VHost)
		if err != nil {
			return cmp.Or(out.Flush(ctx), err)
		}
		for _, w := range entries {
			w.Session = sessionRef{Queue: session.Name, Number: session.Number, Store: store.ID()}
			w.Epoch = 1 // late for a session that a client has resumed
			if err := out.Add(ctx, w.ComposeRestored()); err != nil {
				return err
			}
			if strings.HasPrefix(w.Key, mqttsession.SharePrefix) {
				groups[broker.SessionQueuePrefix+w.Key] = true
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if _, exists := m.VHost.Table().Queue(name); !exists && m.Restored[name].Name == "" {
			m.LeaveOut(1, "shared subscriptions' queues", fmt.Sprintf("'%s' begins empty when a member connects", name))
		}
	}
	err := out.Flush(ctx)
	m.LeaveOut(out.Refused[queue.TooMany], "entries of sessions", "the vhost has no room")
	return err
}

// mergeRetained restores the retained messages of the topics that have none.
func mergeRetained(ctx context.Context, m *transfer.Merge, saved *backup) error {
	if m.Partial {
		m.LeaveOut(len(saved.Retained), "retained messages", "they belong to no queue; name the exchange to get them")
		return nil
	}
	out, now, expired := writerFor(m.VHost), clock.Millis(), 0
	for _, w := range saved.Retained {
		if w.Expires != 0 && w.Expires <= now {
			expired++
		} else if err := out.Add(ctx, w.ComposeRestored()); err != nil {
			return err
		}
	}
	err := out.Flush(ctx)
	m.Added = out.Added
	m.LeaveOut(expired, "retained messages", "they have expired")
	m.LeaveOut(out.Refused[superseded], "retained messages", "their topics have retained messages")
	m.LeaveOut(out.Refused[queue.TooMany], "retained messages", "the vhost has no room")
	m.LeaveOut(saved.Wills, "wills", "they belong to connections")
	return err
}
