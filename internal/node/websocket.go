package node

import (
	"strings"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol/amqp1"
	"github.com/warrenmq/warren/internal/protocol/mqtt"
	"github.com/warrenmq/warren/internal/protocol/stomp"
	"github.com/warrenmq/warren/internal/transport"
)

// A webProtocol is a client protocol over WebSocket.
type webProtocol struct {
	prefix      string // of its settings, without the dot
	title       string // of the protocol inside
	settings    *config.WebSocket
	certificate *certificate
	binding     transport.Subprotocol
	handler     func() transport.Protocol // not called before the node serves clients
}

func (n *Node) webProtocols(cfg *config.Config) []webProtocol {
	return []webProtocol{
		{"web_mqtt", "MQTT", &cfg.WebMQTT, &n.certificates.webMQTT, mqtt.WebSocket,
			func() transport.Protocol { return n.mqtt }},
		{"web_stomp", "STOMP", &cfg.WebSTOMP, &n.certificates.webSTOMP, stomp.WebSocket,
			func() transport.Protocol { return n.stomp }},
		{"web_amqp", "AMQP 1.0", &cfg.WebAMQP, &n.certificates.webAMQP, amqp1.WebSocket,
			func() transport.Protocol { return n.amqp1 }},
	}
}

func (w *webProtocol) options() *transport.WebSocket {
	return &transport.WebSocket{
		Subprotocol: w.binding, Path: w.settings.Path, Binary: w.settings.Binary,
		Origins: w.settings.Origins, Setting: w.prefix + ".allow_origins",
	}
}

// listenWeb opens the ports for WebSocket, and appends them to out. After an error all ports are closed. before has the
// ports that were opened last.
func (n *Node) listenWeb(out, before []port) ([]port, error) {
	for _, w := range n.webProtocols(n.cfg) {
		p := clientProtocol{
			name: strings.Replace(w.prefix, "_", "-", 1), handler: w.handler,
			logName: w.title + " WebSocket", tlsLogName: w.title + " WebSocket TLS",
			Ports: config.Ports{TCP: config.TCP{NoDelay: true}, ProxyProtocol: w.settings.ProxyProtocol},
		}
		for _, l := range []struct {
			addr, setting string
			overTLS       bool
		}{{w.settings.Addr(), ".tcp.port", false}, {w.settings.TLSAddr(), ".ssl.port", true}} {
			if l.addr == "" {
				continue
			}
			addr := l.addr
			if at := len(out); at < len(before) {
				addr = stableAddr(addr, before[at].Addr())
			}
			nl, err := n.listenTCP(addr, p.TCP)
			if err != nil {
				closeAll(out)
				return nil, listenError(l.addr, w.title+" over WebSocket", w.prefix+l.setting, err)
			}
			out = append(out, port{nl, p, &w, l.overTLS, n.log.With("category", "connection")})
		}
	}
	return out, nil
}
