package amqp

import (
	"bytes"
	"math"
)

// A path names a queue, or an exchange with a routing key, in one string. Its segments are percent-encoded. The forms
// are those of RabbitMQ:
//
//	RabbitMQ 4        RabbitMQ 3.13
//	/queues/Q         /amq/queue/Q     PathQueue
//	                  /queue/Q         PathAnyQueue
//	/exchanges/X/K    /exchange/X/K    PathKey
//	/exchanges/X                       PathKey, with the empty key
//	                  /topic/K         PathKey, with TopicExchange
//	                  /exchange/X      PathExchange

// A PathForm says what a path names.
type PathForm uint8

// The forms of paths.
const (
	NoPath       PathForm = iota
	PathQueue             // a queue that must exist
	PathAnyQueue          // a queue that is declared if it is missing
	PathKey               // an exchange and a routing key
	PathExchange          // an exchange; the routing key is left to each message
)

const (
	// TopicExchange is the exchange of the protocols that have topics instead of exchanges.
	TopicExchange = "amq.topic"
	// TemporaryPrefix begins the names of temporary queues, and the routing keys of temporary topics.
	TemporaryPrefix = "amq.dyn-"

	// ShortMax is the most bytes of a short string, and so of a name, a routing key and most properties.
	ShortMax = math.MaxUint8
	// AddressMax is the most bytes of a Message.Address.
	AddressMax = 2 * (1 + ShortMax)
	// PathMax is the most bytes that AppendPath appends.
	PathMax = len(exchangesPrefix) + 1 + 2*3*ShortMax

	queuesPrefix    = "/queues/"
	exchangesPrefix = "/exchanges/"
)

// IsPath reports whether text is meant as a path, and not as a name.
func IsPath(text []byte) bool { return len(text) > 0 && text[0] == '/' }

// ParsePath appends the Message.Address that a path names. A queue is a routing key of the default exchange. The
// address is nil, with NoPath, if the path is malformed or a name has more than ShortMax bytes.
func ParsePath(b, path []byte) (address []byte, form PathForm) {
	var exchange, key []byte // percent-encoded
	cut := func(prefix string) (ok bool) {
		key, ok = bytes.CutPrefix(path, []byte(prefix))
		return ok
	}
	ok := true
	switch {
	case cut(queuesPrefix), cut("/amq/queue/"):
		form, ok = PathQueue, len(key) > 0
	case cut("/queue/"):
		form, ok = PathAnyQueue, len(key) > 0
	case cut("/topic/"):
		form, exchange = PathKey, []byte(TopicExchange)
	case cut(exchangesPrefix):
		exchange, key, _ = bytes.Cut(key, []byte("/"))
		form, ok = PathKey, len(exchange) > 0 && string(exchange) != "amq.default"
	case cut("/exchange/"):
		var hasKey bool
		exchange, key, hasKey = bytes.Cut(key, []byte("/"))
		form = PathExchange
		if hasKey {
			form = PathKey
		}
	default:
		return nil, NoPath
	}
	for _, segment := range [...][]byte{exchange, key} {
		var valid bool
		at := len(b)
		b, valid = AppendUnescaped(append(b, 0), segment)
		if !ok || !valid {
			return nil, NoPath
		}
		b[at] = byte(len(b) - at - 1)
	}
	return b, form
}

// AppendPath appends the path for an exchange and a routing key, as RabbitMQ 4 writes it.
func AppendPath[T string | []byte](b []byte, exchange, key T) []byte {
	if len(exchange) == 0 {
		return AppendEscaped(append(b, queuesPrefix...), key)
	}
	b = AppendEscaped(append(b, exchangesPrefix...), exchange)
	if len(key) == 0 {
		return b
	}
	return AppendEscaped(append(b, '/'), key)
}

// AppendEscaped appends a name as a segment of a path: percent-encoded, except for the unreserved characters of
// RFC 3986.
func AppendEscaped[T string | []byte](b []byte, name T) []byte {
	for i := range len(name) {
		switch c := name[i]; {
		case 'a' <= c|0x20 && c|0x20 <= 'z', '0' <= c && c <= '9', c == '-', c == '.', c == '_', c == '~':
			b = append(b, c)
		default:
			b = append(b, '%', hexDigits[c>>4], hexDigits[c&15])
		}
	}
	return b
}

const hexDigits = "0123456789ABCDEF"

// AppendUnescaped appends the name that a segment of a path stands for. ok is false if the segment has a slash or a
// malformed escape, or if the name has more than ShortMax bytes.
func AppendUnescaped[T string | []byte](b []byte, segment T) (_ []byte, ok bool) {
	for i, limit := 0, len(b)+ShortMax; i < len(segment); i++ {
		c := segment[i]
		if c == '/' || len(b) == limit {
			return b, false
		}
		if c == '%' {
			if i+2 >= len(segment) || hexValue(segment[i+1])|hexValue(segment[i+2]) > 15 {
				return b, false
			}
			c = hexValue(segment[i+1])<<4 | hexValue(segment[i+2])
			i += 2
		}
		b = append(b, c)
	}
	return b, true
}

// hexValue returns the value of a hexadecimal digit; 16 for any other byte.
func hexValue(c byte) byte {
	switch {
	case '0' <= c && c <= '9':
		return c - '0'
	case 'a' <= c|0x20 && c|0x20 <= 'f':
		return (c | 0x20) - 'a' + 10
	}
	return 16
}
