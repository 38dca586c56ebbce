package greedy

import "encoding/binary"

// keepPacketIDs opens persistent MQTT sessions, and uses packet ids in each without releasing them. One id of each 64
// costs the most memory for the fewest messages.
func keepPacketIDs(t *tenant) {
	text := func(b []byte, s string) []byte { return append(append(b, 0, byte(len(s))), s...) }
	t.repeat(func() bool {
		s := t.dial(t.mqtt)
		send := func(first byte, body []byte) { s.out = append(append(s.out, first, byte(len(body))), body...) }
		// Version 5, with a login and a session for 18 hours.
		connect := append(text(nil, "MQTT"), 5, 0xc0, 0, 0, 5, 0x11, 0, 1, 0, 0)
		send(0x10, text(text(text(connect, t.name()), "tenant:tenant"), "tenant"))
		send(0x82, append(text([]byte{0, 1, 0}, "t"), 0)) // subscribes, so that the messages have a queue
		for id := 1; id < 1<<16; id += 64 {
			send(0x34, append(binary.BigEndian.AppendUint16(text(nil, "t"), uint16(id)), 0))
		}
		s.flush()
		accepted := true
		for pubrecs := 0; pubrecs < 1<<10 && !s.failed; {
			head := s.read(2)
			if body := s.read(uint32(head[1])); head[0] == 0x50 {
				pubrecs, accepted = pubrecs+1, accepted && (len(body) == 2 || body[2] < 0x80)
			}
		}
		send(0xe0, nil)
		if s.flush() {
			s.Close()
		}
		return accepted && !s.failed
	})
}
