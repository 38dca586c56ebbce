package amqp10

// queuePrefix begins the address of a queue, as in RabbitMQ 4.
const queuePrefix = "/queues/"

// AppendQueueAddress appends the address of the queue called name.
func AppendQueueAddress[T string | []byte](b []byte, name T) []byte {
	return AppendEscaped(append(b, queuePrefix...), name)
}

// AppendEscaped appends a name as a segment of an address: percent-encoded, except for the unreserved characters of
// RFC 3986.
func AppendEscaped[T string | []byte](b []byte, name T) []byte {
	const digits = "0123456789ABCDEF"
	for i := range len(name) {
		switch c := name[i]; {
		case 'a' <= c|0x20 && c|0x20 <= 'z', '0' <= c && c <= '9', c == '-', c == '.', c == '_', c == '~':
			b = append(b, c)
		default:
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
	}
	return b
}

// AppendUnescaped appends the name that a segment of an address stands for. ok is false if the segment has a slash or a
// malformed escape, or if the name has more than 255 bytes.
func AppendUnescaped[T string | []byte](b []byte, segment T) (_ []byte, ok bool) {
	for i, limit := 0, len(b)+maxShort; i < len(segment); i++ {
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

// appendQueueName appends the name in the address of a queue. ok is false for any other address.
func appendQueueName(b, address []byte) (_ []byte, ok bool) {
	if !hasPrefix(address, queuePrefix) {
		return b, false
	}
	return AppendUnescaped(b, address[len(queuePrefix):])
}
