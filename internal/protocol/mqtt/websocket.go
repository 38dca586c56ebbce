package mqtt

import (
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/transport"
)

// webSocket is MQTT's binding to WebSocket. Spec: 6. Clients of MQTT 3.1 ask for mqttv3.1.
var webSocket = transport.Subprotocol{Names: []string{"mqtt", "mqttv3.1"}, FrameSize: func(output []byte) int {
	_, size, _ := packet.Measure(output) // the broker's own packet is well-formed
	return size
}}
