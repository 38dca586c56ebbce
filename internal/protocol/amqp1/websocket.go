package amqp1

import (
	"bytes"
	"encoding/binary"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/transport"
)

// webSocket is the AMQP WebSocket Binding of OASIS. AMQPWSB10 is the name in its drafts, which some clients still send.
var webSocket = transport.Subprotocol{Names: []string{"amqp", "AMQPWSB10"}, FrameSize: frameSize}

// frameSize counts a protocol header as a frame, because the binding wants that header in a message of its own. No
// frame is so large that its size reads as "AMQP".
func frameSize(output []byte) int {
	if bytes.HasPrefix(output, []byte("AMQP")) {
		return len(amqp10.ProtocolHeader)
	}
	return int(binary.BigEndian.Uint32(output))
}
