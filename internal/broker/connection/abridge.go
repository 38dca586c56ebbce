package connection

import (
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// What a client says about itself may fill a frame, and each list and event would repeat it. So others get at most
// these bytes of it.
const (
	textMax  = 2 << 10
	tableMax = 8 << 10 // see amqp.Table.Footprint
)

// ellipsis marks the place where something is left out.
const ellipsis = "…"

// AbridgeText returns the beginning of a client's text, for others to read.
func AbridgeText(text string) string {
	if len(text) <= textMax {
		return text
	}
	return strings.ToValidUTF8(text[:textMax-len(ellipsis)], "") + ellipsis
}

// Abridge returns a client's table for others to read: t itself if it is small. Otherwise texts are cut, and each table
// and array ends with an ellipsis where the room has run out.
func Abridge(t amqp.Table) amqp.Table {
	if t.Footprint() <= textMax {
		return t
	}
	return AbridgeValue(t).(amqp.Table)
}

// AbridgeValue is Abridge for any value of a table.
func AbridgeValue(v any) any {
	room := tableMax
	return abridge(v, &room)
}

// abridge subtracts the approximate memory of its result from room.
func abridge(v any, room *int) any {
	*room -= 64
	switch v := v.(type) {
	case string:
		v = AbridgeText(v)
		*room -= len(v)
		return v
	case []byte:
		if len(v) > textMax {
			v = append(v[:textMax-len(ellipsis):textMax-len(ellipsis)], ellipsis...)
		}
		*room -= len(v)
		return v
	case amqp.Table:
		kept := amqp.Table{}
		for _, f := range v {
			if *room <= 0 {
				return append(kept, amqp.Field{Name: ellipsis, Value: ellipsis})
			}
			f.Name = AbridgeText(f.Name)
			*room -= len(f.Name)
			kept = append(kept, amqp.Field{Name: f.Name, Value: abridge(f.Value, room)})
		}
		return kept
	case amqp.Array:
		kept := amqp.Array{}
		for _, item := range v {
			if *room <= 0 {
				return append(kept, ellipsis)
			}
			kept = append(kept, abridge(item, room))
		}
		return kept
	}
	return v
}
