package shovel

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/definitions/ignored"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/link"
)

// component is the component of the parameters that define shovels.
const component = "shovel"

// A definition is the value of a shovel's parameter.
type definition map[string]any

// text returns a member that is a string.
func (d definition) text(key string) (string, bool) {
	s, ok := d[key].(string)
	return s, ok
}

// on reports whether the first existing one of the given members is true.
func (d definition) on(keys ...string) bool {
	for _, key := range keys {
		if b, ok := d[key].(bool); ok {
			return b
		}
	}
	return false
}

func (d definition) uris(key string) []string { return term.Strings(d[key]) }

// table returns a member as the arguments of a method.
func (d definition) table(key string) client.Table {
	m, _ := d[key].(map[string]any)
	return table(m)
}

func table(m map[string]any) client.Table {
	t := make(client.Table, len(m))
	for k, v := range m {
		t[k] = field(v)
	}
	return t
}

func field(v any) any {
	switch v := v.(type) {
	case map[string]any:
		return table(v)
	case []any:
		a := make([]any, len(v))
		for i := range v {
			a[i] = field(v[i])
		}
		return a
	}
	return v
}

const leastDelay = 100 * time.Millisecond

// delay returns the pause before another attempt, 0 if there must be none.
func (d definition) delay() time.Duration {
	s := term.Number(d, 5, "reconnect-delay")
	if s <= 0 {
		return 0
	}
	return max(leastDelay, time.Duration(s*float64(time.Second)))
}

func (d definition) ack() link.AckMode {
	return link.AckMode(term.Member(d, "ack-mode", string(link.OnConfirm)))
}

// Members that define the source and the destination, in RabbitMQ's order.
var (
	sourceEnds      = []string{"src-queue", "src-exchange", "src-exchange-key", "src-address"}
	destinationEnds = []string{"dest-exchange", "dest-exchange-key", "dest-queue", "dest-address"}
)

// A Static shovel is defined in the settings and belongs to no vhost.
type Static struct {
	Name       string
	definition definition
}

const (
	sourceDeclarations      = "src-declarations"
	destinationDeclarations = "dest-declarations"
)

// ParseStatic parses a shovel of the settings. The JSON object has the same members as a parameter, and may contain
// declarations too.
func ParseStatic(name, text string) (Static, error) {
	v, err := term.Parse([]byte(text))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return Static{}, fmt.Errorf("not JSON, at byte %d: %w", syntax.Offset, err)
	}
	if err != nil {
		return Static{}, err
	}
	all, ok := v.(map[string]any)
	if !ok {
		return Static{}, errors.New("not a JSON object")
	}
	rest := make(map[string]any, len(all))
	for key, v := range all {
		if key != sourceDeclarations && key != destinationDeclarations {
			rest[key] = v
		} else if _, err := declarations(v); err != nil {
			return Static{}, fmt.Errorf("%s: %w", key, err)
		}
	}
	if _, declared := all[sourceDeclarations]; declared && rest["src-queue"] == nil && rest["src-exchange"] == nil {
		rest["src-queue"] = "" // the queue declared last
		all["src-queue"] = ""
	}
	return Static{name, all}, parameter.Check(component, name, rest)
}

// Warnings returns the keys of s that promise something and have no effect.
func (s Static) Warnings() []ignored.Warning {
	return ignored.LinkWarnings(map[string]any(s.definition))
}
