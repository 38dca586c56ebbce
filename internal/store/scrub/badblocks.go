package scrub

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/zeebo/xxh3"
)

// recoverHidden restores or quarantines the records that bad blocks have hidden, if the disk reads them again.
func (p *pass) recoverHidden() {
	files := p.opt.Store.RecoverHidden(p.ctx, func(log uint64, list []store.Message) error {
		if c := p.opt.Cluster; c != nil {
			list = c.Restore(log, list)
		}
		if len(list) == 0 {
			return nil
		}
		in := integrity.Incident{Kind: integrity.Divergent, Subject: p.opt.Owner(log), Messages: int64(len(list))}
		store.MarkLost(list)
		err := p.opt.Quarantine(log, func() (next []store.Message, _ error) {
			next, list = list, nil
			return next, nil
		})
		if err == nil {
			p.opt.Incidents.Record(in)
		}
		return err
	})
	for _, name := range files {
		p.problem(integrity.Subject{File: name}, 0, "a bad block may hide messages: see 'mqctl discard_bad_blocks'")
	}
}

// BadBlocks returns the blocks that the disk fails to read, and an id for that list. The error is that of ctx, or the
// Scrubber has ended.
func (s *Scrubber) BadBlocks(ctx context.Context) (list []store.BadBlock, id string, err error) {
	ctx, leave := s.enter(ctx)
	defer leave()
	list, err = s.opt.Store.BadBlocks(ctx)
	h := xxh3.New()
	for _, b := range list {
		fmt.Fprintln(h, b.File, b.Offset)
	}
	return list, strconv.FormatUint(h.Sum64(), 16), err
}

// DiscardBadBlocks gives up the bad blocks, if they are still those of the list with the given id. Their records then
// count as damaged: they are fetched from other nodes, or lost. The error is for the operator.
func (s *Scrubber) DiscardBadBlocks(ctx context.Context, id string) error {
	list, now, err := s.BadBlocks(ctx)
	if err != nil {
		return err
	}
	if now != id {
		return errors.New("the disk fails to read other blocks now: list them again")
	}
	ctx, leave := s.enter(ctx)
	defer leave()
	s.opt.Log.Warn("bad blocks discarded by an operator", "blocks", len(list))
	for _, b := range list {
		if b.Hides { // no queue may know that it lacks these records
			s.opt.Incidents.Record(integrity.Incident{Kind: integrity.Lost, File: b.File})
		}
	}
	s.passDue.Store(true)
	return s.opt.Store.DiscardBlocks(ctx, list)
}
