package crash

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// listenForStreams gives a broker that is not started yet a port for the stream protocol.
func (p *process) listenForStreams() {
	p.streamAddr = freeport.Addr()
	p.settings += "\nstream.listeners.tcp.1 = " + p.streamAddr + "\n"
}

// A streamChunk is the content of a Deliver.
type streamChunk struct {
	subscription uint8
	offset       uint64
	entries      []byte
	intact       bool // the CRC is right
}

// takeChunk parses the fields of a Deliver, and gives its credit back.
func takeChunk(c *streamclient.Conn, fields []byte) streamChunk {
	c.Send(wire.Begin(nil, wire.Credit).U8(fields[0]).U16(1))
	head, entries := fields[1:49], fields[49:]
	intact := binary.BigEndian.Uint32(head[32:]) == crc32.ChecksumIEEE(entries)
	return streamChunk{fields[0], binary.BigEndian.Uint64(head[24:]), entries, intact}
}

// bodies returns the bodies of an intact chunk whose messages are from streamclient.Conn.Publish.
func (ch streamChunk) bodies() (list [][]byte) {
	var e chunk.StreamEntry
	for rest, ok := e.Parse(ch.entries); ok; rest, ok = e.Parse(rest) {
		list = append(list, e.Data[8:])
	}
	return list
}
