package mirror

import (
	"fmt"
	"strings"
)

// describe writes an effect as scripts and the simulation show it.
func describe(e *Effect) string {
	var b strings.Builder
	switch e.Do {
	case Send:
		fmt.Fprintf(&b, "-> %d %v", e.To, e.Message.Kind)
		describeMessage(&b, &e.Message, e.Fresh)
		return b.String()
	case Append:
		fmt.Fprintf(&b, "append %d-%d of=%d", e.Prev+1, e.Last, e.Of)
	case SettleRanges:
		fmt.Fprintf(&b, "settle-ranges %v", e.Ranges)
	case KeepOnly:
		fmt.Fprintf(&b, "keep-only last=%d", e.Last)
	case Quarantine, Abandon:
		fmt.Fprintf(&b, "%v %d-%d", e.Do, e.Prev+1, e.Last)
	case CommitWatermark:
		fmt.Fprintf(&b, "commit-watermark %d", e.Watermark)
	case Lead, Commit, Fail, Truncate:
		fmt.Fprintf(&b, "%v %d", e.Do, e.Last)
		if e.Watermark > 0 {
			fmt.Fprintf(&b, " watermark=%d", e.Watermark)
		}
	default:
		b.WriteString(e.Do.String())
	}
	if len(e.Counts) > 0 {
		fmt.Fprintf(&b, " counts=%v", e.Counts)
	}
	return b.String()
}

func describeMessage(b *strings.Builder, m *Message, fresh bool) {
	switch m.Kind {
	case Handshake:
		fmt.Fprintf(b, " epoch=%d log=%v last=%d", m.Epoch, m.Runs, m.Last)
		if m.Rebuild {
			b.WriteString(" rebuild")
		}
	case Match:
		fmt.Fprintf(b, " last=%d stored=%d", m.Last, m.Stored)
	case Ship:
		fmt.Fprintf(b, " %d-%d of=%d", m.Prev+1, m.Last, m.Of)
		if !fresh {
			b.WriteString(" from-log")
		}
	case Ack:
		fmt.Fprintf(b, " %d", m.Stored)
	case Fenced:
		fmt.Fprintf(b, " epoch=%d", m.Epoch)
	case Settle:
		fmt.Fprintf(b, " %v", m.Ranges)
	case Keep, Ahead:
		fmt.Fprintf(b, " last=%d", m.Last)
	case Watermark, WatermarkAck:
		fmt.Fprintf(b, " %d", m.Watermark)
	}
	if len(m.Counts) > 0 {
		fmt.Fprintf(b, " counts=%v", m.Counts)
	}
	if m.Committed > 0 {
		fmt.Fprintf(b, " committed=%d", m.Committed)
	}
}
