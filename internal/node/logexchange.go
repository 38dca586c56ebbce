package node

import (
	"bytes"
	"time"

	"github.com/warrenmq/warren/internal/observability/logging"
)

// logBacklog is how many log entries may wait to be published. Further ones are dropped and counted.
const logBacklog = 4096

// entry is a log entry on its way to the exchange.
type entry struct {
	level   string
	at      time.Time
	text    []byte
	missing int // number of entries dropped before this one
}

// publishLog also sends the log to the exchange amq.rabbitmq.log, if that is configured. A separate goroutine
// publishes, because the logging goroutine may hold locks that publishing needs.
func (n *Node) publishLog() {
	cfg := n.cfg.Log
	if !cfg.Exchange.On {
		return
	}
	contentType := "text/plain"
	if cfg.Exchange.JSON {
		contentType = "application/json"
	}
	b, stop := n.broker, n.stop
	waiting := make(chan entry, logBacklog)
	missing := 0 // owned by the sink, which is called by one goroutine at a time
	detach := n.logs.AttachExchange(cfg, func(l logging.Line) {
		select {
		case waiting <- entry{logging.LevelName(l.Level), time.Now(), bytes.Clone(l.Text), missing}:
			missing = 0
		default:
			missing++
		}
	})
	n.tasks.Go(func() { // ends when stop is closed
		defer detach()
		for {
			select {
			case e := <-waiting:
				b.PublishLog(e.level, contentType, e.at, e.text)
				if e.missing > 0 {
					n.log.Warn("log entries not published to amq.rabbitmq.log", "missing", e.missing)
				}
			case <-stop:
				return
			}
		}
	})
}
