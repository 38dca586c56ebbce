package record

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// annotatedAddress returns the address of m followed by its annotations, for a record with flagAnnotations. Keys of BCC
// that do not fit into a record are left out.
func annotatedAddress(m *amqp.Message) []byte {
	a := m.Annotations().Fit(store.AddressMax - len(m.Address))
	return a.Append(append(make([]byte, 0, len(m.Address)+a.Size()), m.Address...))
}

// splitAnnotations returns the address and the annotations of a record's message. The address is a slice of the record.
func splitAnnotations(rec *store.Message) (address []byte, a amqp.Annotations, err error) {
	if rec.Flags&(flagAnnotations|flagLegacyAnnotations) == 0 {
		return rec.Address, a, nil
	}
	end := 0
	for range 2 { // exchange and routing key
		if end < len(rec.Address) {
			end = min(end+1+int(rec.Address[end]), len(rec.Address))
		}
	}
	address, rest := rec.Address[:end:end], rec.Address[end:]
	if rec.Flags&flagLegacyAnnotations != 0 {
		return address, amqp.ParseLegacyAnnotations(rest), nil
	}
	a, err = amqp.ParseAnnotations(rest)
	return address, a, err
}

// KeysFit reports whether a record has room for all these keys of BCC, besides the address and the broker's other
// annotations.
func KeysFit(keys []string) bool {
	size := 0
	for _, k := range keys {
		size += 1 + len(k)
	}
	return size <= KeysMax
}

// KeysMax is the limit of KeysFit, in bytes.
const KeysMax = 62 << 10
