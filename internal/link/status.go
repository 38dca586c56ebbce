package link

import (
	"fmt"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// Kinds lists the kinds of links.
var Kinds = []string{Shovel, Federation}

// The kinds of links.
const (
	Shovel     = "shovel"
	Federation = "federation"
)

// A Status describes a federation link or a shovel, for display.
type Status struct {
	Kind  string     // one of Kinds
	Name  string     // for people and metrics
	ID    string     // of a federation link, for restarting it
	VHost string     // "": none, for a shovel of the settings
	Down  bool       // neither running nor starting
	Facts amqp.Table // with RabbitMQ's names, for the management API and for events
	State
}

// BlockedFacts returns the members of Facts that say whether the link is blocked, and why.
func (s *State) BlockedFacts() amqp.Table {
	switch {
	case s.Blocked != "":
		return amqp.Table{{Name: "blocked_status", Value: "blocked"}, {Name: "blocked_reason", Value: s.Blocked}}
	case s.Phase == Running:
		return amqp.Table{{Name: "blocked_status", Value: "running"}}
	}
	return nil
}

// Timestamp formats a time as RabbitMQ does for links.
func Timestamp(t time.Time) string {
	t = t.Local()
	return fmt.Sprintf("%s %d:%s", t.Format("2006-01-02"), t.Hour(), t.Format("04:05"))
}
