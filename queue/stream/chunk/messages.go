package chunk

import "github.com/warrenmq/warren/amqp"

// Messages returns copies of the messages in a chunk, which the caller must release. It returns none if any of them is
// unreadable. It does not look at transactions.
func Messages(head *Header, entries []byte, how Conversion) (list []*amqp.Message, unreadable bool) {
	if head.Format == PrefixChunk {
		c, err := ParseCompactedChunk(entries)
		if err != nil {
			return nil, true
		}
		head, entries = &c.Header, c.Entries
	}
	if head.Format != AMQP091 {
		entries = ToAMQP091(nil, head.Format, entries, how)
	}
	var e Entry
	var m amqp.Message
	gaps := 0
	for rest, ok := e.Parse(entries); ok; rest, ok = e.Parse(rest) {
		if !e.Absent() {
			m.View(nil, e.Address, e.Header, e.Body)
			list = append(list, m.Clone())
		} else if head.Format != Stream {
			gaps++
		}
	}
	if len(list)+gaps == int(head.Count) {
		return list, false
	}
	for _, m := range list {
		m.Release(1)
	}
	return nil, true
}
