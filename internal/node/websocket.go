package node

import (
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/transport"
)

func webOptions(cfg *config.Config, w *config.WebProtocol, binding transport.Subprotocol) *transport.WebSocket {
	s := cfg.WebSocketOf(w.Prefix)
	return &transport.WebSocket{
		Subprotocol: binding, Path: s.Path, Binary: s.Binary, Origins: s.Origins, Setting: w.Prefix + ".allow_origins",
	}
}
