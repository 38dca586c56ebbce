package mqtt

import (
	"bytes"
	"strings"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
)

// A topic becomes a routing key by writing dots for its slashes, and a filter a binding key by also writing * for +.
// That loses something in both directions. A dot in a topic looks like the end of a level, and a * in a filter like a
// wildcard. So routing only has to find at least the right queues: see sessionKeys. The receiving connection then
// compares its filters with the topic itself: see match.

// topicMax is the most bytes of a topic or a filter. It is the limit of routing keys.
const topicMax = 255

// appendKey appends the routing key of a topic.
func appendKey(b, topic []byte) []byte { return appendReplaced(b, topic, '/', '.') }

// appendTopic appends the topic of a routing key.
func appendTopic(b, key []byte) []byte { return appendReplaced(b, key, '.', '/') }

func appendReplaced(b, s []byte, old, replacement byte) []byte {
	b = append(b, s...)
	added := b[len(b)-len(s):]
	for i, c := range added {
		if c == old {
			added[i] = replacement
		}
	}
	return b
}

func hasDot(topic []byte) bool { return bytes.IndexByte(topic, '.') >= 0 }

// mayUse completes the topic permission for a topic or a filter. The broker checks only the key, in which the ends of
// levels look like dots.
func (c *conn) mayUse(op auth.Operation, topic string) error {
	a := c.Access()
	return a.User.CheckLevels(op, a.VHost.Name, c.srv.opt.Exchange, topic)
}

// sessionKeys returns the further routing keys by which a topic with dots reaches the queues of sessions. A filter has
// a + for such a level, which takes one word, or spells the level out in several words. So there is a key for each way
// to make single words of these levels. A null character replaces the dots, because no filter contains that character.
// mqttsession.VariedLevels bounds the number of keys.
func sessionKeys(topic string) (keys []string) {
	levels := strings.Split(topic, "/")
	var dotted []int
	for i, level := range levels {
		if strings.Contains(level, ".") {
			dotted = append(dotted, i)
		}
	}
	words := make([]string, len(levels))
	for joined := 1; joined < 1<<min(len(dotted), mqttsession.VariedLevels); joined++ {
		copy(words, levels)
		for bit, i := range dotted {
			if joined>>min(bit, mqttsession.VariedLevels-1)&1 != 0 {
				words[i] = strings.ReplaceAll(levels[i], ".", "\x00")
			}
		}
		keys = append(keys, strings.Join(words, "."))
	}
	return keys
}

// A comparison says how match reads its arguments.
type comparison uint8

const (
	// byKey: the name is a routing key, and a dot in the filter ends a level too.
	byKey comparison = 1 << iota
	// loosely: as a topic exchange does. A * is a wildcard, and a name may begin with $.
	loosely
)

// match reports whether a filter matches a topic or a routing key. Spec: 4.7.
func match(filter string, name []byte, how comparison) bool {
	if how&loosely == 0 && len(name) > 0 && name[0] == '$' && filter[0] != '$' {
		return false
	}
	separator := byte('/')
	if how&byKey != 0 {
		separator = '.'
	}
	for f, n := 0, 0; ; f, n = f+1, n+1 {
		from, start := f, n
		for f < len(filter) && filter[f] != '/' && filter[f] != separator {
			f++
		}
		level := filter[from:f]
		if level == "#" {
			return true
		}
		if n > len(name) {
			return false
		}
		for n < len(name) && name[n] != separator {
			n++
		}
		if level != "+" && level != string(name[start:n]) && (level != "*" || how&loosely == 0) {
			return false
		}
		if f == len(filter) {
			return n == len(name)
		}
	}
}
