package queue

import (
	"sort"

	"github.com/warrenmq/warren/internal/container"
)

// pendingConfirms holds the publishes whose messages are being written to disk, in order of the messages' numbers. See
// confirm.
type pendingConfirms struct {
	list container.Deque[pendingConfirm]
	safe uint64    // highest message number whose outcome is known: written, or failed
	due  []confirm // confirms for messages that were settled before they were written
}

type pendingConfirm struct {
	seq uint64 // of the message in the queue
	to  Publisher
	pub uint64 // the publisher's number
}

func (p *pendingConfirms) add(seq uint64, to Publisher, pub uint64) {
	p.list.PushBack(pendingConfirm{seq, to, pub})
}

// settled records that the messages in the range [from, to] are settled, so their confirms need not wait for the disk.
func (p *pendingConfirms) settled(from, to uint64) {
	list, i := p.list.Items(), 0
	if len(list) == 0 || list[0].seq > to {
		return
	}
	if list[0].seq < from {
		i = sort.Search(len(list), func(k int) bool { return list[k].seq >= from })
	}
	for ; i < len(list) && list[i].seq <= to; i++ {
		if c := &list[i]; c.to != nil {
			p.due = append(p.due, confirm{c.to, c.pub, true})
			c.to = nil
		}
	}
	answered := 0
	for answered < len(list) && list[answered].to == nil {
		answered++
	}
	p.list.DropFront(answered)
}

// flush moves the due confirms to out.
func (p *pendingConfirms) flush(out *Effects) {
	if len(p.due) > 0 {
		out.confirms = append(out.confirms, p.due...)
		clear(p.due)
		p.due = container.Trimmed(p.due)
	}
}

// answer confirms or refuses the publishes of messages up to upTo.
func (p *pendingConfirms) answer(upTo uint64, ok bool, out *Effects) {
	p.safe = max(p.safe, upTo)
	list, n := p.list.Items(), 0
	for ; n < len(list) && list[n].seq <= upTo; n++ {
		out.tell(list[n].to, list[n].pub, ok)
	}
	p.list.DropFront(n)
}

// shrink frees memory when no publish waits.
func (p *pendingConfirms) shrink() {
	if p.list.Len() == 0 && len(p.due) == 0 {
		p.list, p.due = container.Deque[pendingConfirm]{}, nil
	}
}
