package queue

// packKeys returns the address followed by the routing keys of a BCC header, each preceded by its length in one octet,
// as the log stores them. It omits keys that are too long to match any binding key, and keys that would make the result
// too long for the log.
func packKeys(address []byte, keys []string) []byte {
	const longest = 1<<16 - 1
	size := len(address)
	for _, k := range keys {
		size += 1 + len(k)
	}
	b := append(make([]byte, 0, min(size, longest)), address...)
	for _, k := range keys {
		if len(k) <= 255 && len(b)+1+len(k) <= longest {
			b = append(append(b, byte(len(k))), k...)
		}
	}
	return b
}

// unpackKeys is the reverse of packKeys. The address is a slice of packed.
func unpackKeys(packed []byte) (address []byte, keys []string) {
	next := func(at int) int {
		if at >= len(packed) {
			return len(packed)
		}
		return min(at+1+int(packed[at]), len(packed))
	}
	at := next(next(0)) // after exchange and routing key
	address = packed[:at:at]
	for at < len(packed) {
		end := next(at)
		keys = append(keys, string(packed[at+1:end]))
		at = end
	}
	return address, keys
}

// KeysFit reports whether the log can store all of a message's hidden keys, besides its address, trace name and stamp.
func KeysFit(keys []string) bool {
	size := 0
	for _, k := range keys {
		size += 1 + len(k)
	}
	return size <= KeysMax
}

// KeysMax is the limit of KeysFit, in bytes.
const KeysMax = 62 << 10
