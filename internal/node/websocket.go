package node

import (
	"strings"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/transport"
)

func webOptions(cfg *config.Config, w *config.WebProtocol, binding transport.Subprotocol) *transport.WebSocket {
	s := cfg.WebSocketOf(w.Prefix)
	return &transport.WebSocket{
		Subprotocol: binding, Path: s.Path, Binary: s.Binary, Origins: s.Origins, Setting: w.Prefix + ".allow_origins",
	}
}

// listenWeb opens the ports for WebSocket, and appends them to out. After an error all ports are closed. before has the
// ports that were opened last.
func (n *Node) listenWeb(out, before []port) ([]port, error) {
	for _, w := range config.WebProtocols() {
		settings := n.cfg.WebSocketOf(w.Prefix)
		p := clientProtocol{
			PortSet: config.PortSet{Name: w.Name}, listener: strings.Replace(w.Prefix, "_", "-", 1),
			logName: w.Title + " WebSocket", tlsLogName: w.Title + " WebSocket TLS",
			Ports: config.Ports{TCP: config.TCP{NoDelay: true}, ProxyProtocol: settings.ProxyProtocol},
		}
		for _, l := range []struct {
			addr, setting string
			overTLS       bool
		}{{settings.Addr(), ".tcp.port", false}, {settings.TLSAddr(), ".ssl.port", true}} {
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
				return nil, config.ListenError(l.addr, w.Title+" over WebSocket", w.Prefix+l.setting, err)
			}
			out = append(out, port{nl, p, &w, l.overTLS, n.log.With("category", "connection")})
		}
	}
	return out, nil
}
