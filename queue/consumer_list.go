package queue

// A consumerList is a doubly linked list whose links are in the consumers. All calls for one list must pass the same
// linkKind. The zero consumerList is empty.
type consumerList struct{ first, last *Consumer }

// A linkKind selects one of a consumer's links. A consumer is in at most one list of each kind.
type linkKind uint8

const (
	byTurn   linkKind = iota // group.ready or consumers.starved
	byGroup                  // group.all
	byMember                 // member.consumers

	linkKinds = iota
)

type consumerLink struct{ prev, next *Consumer }

func (l *consumerList) pushBack(c *Consumer, kind linkKind) {
	c.links[kind].prev = l.last
	if l.last != nil {
		l.last.links[kind].next = c
	} else {
		l.first = c
	}
	l.last = c
}

func (l *consumerList) pushFront(c *Consumer, kind linkKind) {
	c.links[kind].next = l.first
	if l.first != nil {
		l.first.links[kind].prev = c
	} else {
		l.last = c
	}
	l.first = c
}

// remove removes c, which must be in the list.
func (l *consumerList) remove(c *Consumer, kind linkKind) {
	link := c.links[kind]
	if link.prev != nil {
		link.prev.links[kind].next = link.next
	} else {
		l.first = link.next
	}
	if link.next != nil {
		link.next.links[kind].prev = link.prev
	} else {
		l.last = link.prev
	}
	c.links[kind] = consumerLink{}
}

// appendTo appends the consumers to list, in order.
func (l *consumerList) appendTo(list []*Consumer, kind linkKind) []*Consumer {
	for c := l.first; c != nil; c = c.links[kind].next {
		list = append(list, c)
	}
	return list
}
