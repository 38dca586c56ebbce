package queue

import "sort"

// pendingConfirms holds the publishes whose messages are being written to disk, in order of the messages' numbers. See
// confirm.
type pendingConfirms struct {
	list []pendingConfirm
	head int       // index of the first unanswered entry
	safe uint64    // highest message number whose outcome is known: written, or failed
	due  []confirm // confirms for messages that were settled before they were written
}

type pendingConfirm struct {
	seq uint64 // of the message in the queue
	to  Publisher
	pub uint64 // the publisher's number
}

func (p *pendingConfirms) add(seq uint64, to Publisher, pub uint64) {
	p.list = append(p.list, pendingConfirm{seq, to, pub})
}

// settled records that the messages in the range [from, to] are settled, so their confirms need not wait for the disk.
func (p *pendingConfirms) settled(from, to uint64) {
	i := p.head
	if i == len(p.list) || p.list[i].seq > to {
		return
	}
	if p.list[i].seq < from {
		i += sort.Search(len(p.list)-i, func(k int) bool { return p.list[i+k].seq >= from })
	}
	for ; i < len(p.list) && p.list[i].seq <= to; i++ {
		if c := &p.list[i]; c.to != nil {
			p.due = append(p.due, confirm{c.to, c.pub, true})
			c.to = nil
		}
	}
	for p.head < len(p.list) && p.list[p.head].to == nil {
		p.head++
	}
	p.tidy()
}

// flush moves the due confirms to out.
func (p *pendingConfirms) flush(out *Effects) {
	if len(p.due) > 0 {
		out.confirms = append(out.confirms, p.due...)
		clear(p.due)
		p.due = trimmed(p.due)
	}
}

// answer confirms or refuses the publishes of messages up to upTo.
func (p *pendingConfirms) answer(upTo uint64, ok bool, out *Effects) {
	p.safe = max(p.safe, upTo)
	for p.head < len(p.list) && p.list[p.head].seq <= upTo {
		if c := &p.list[p.head]; c.to != nil {
			out.confirms = append(out.confirms, confirm{c.to, c.pub, ok})
			*c = pendingConfirm{}
		}
		p.head++
	}
	p.tidy()
}

// shrink frees memory when no publish waits.
func (p *pendingConfirms) shrink() {
	if len(p.list) == 0 && len(p.due) == 0 {
		p.list, p.due = nil, nil
	}
}

// tidy reclaims the space of answered entries.
func (p *pendingConfirms) tidy() {
	switch {
	case p.head == len(p.list):
		p.list, p.head = trimmed(p.list), 0
	case p.head > 1024 && p.head > len(p.list)/2:
		p.list = p.list[:copy(p.list, p.list[p.head:])]
		p.head = 0
	}
}
