package amqp

import (
	"bytes"
	"encoding/hex"
	"math"
	"strconv"
)

// Some protocols have only pairs of names and texts beside a body. This file gives the properties, and the binary
// fields of the model, a form among such pairs, and takes that form back.

// headerNames has the names under which such protocols have the properties for which they have no place of their own.
var headerNames = [PropertyCount]string{
	PropContentType: "content-type", PropContentEncoding: "content-encoding", PropPriority: "amqp.priority",
	PropCorrelationID: "amqp.correlation_id", PropReplyTo: "amqp.reply_to", PropExpiration: "amqp.expiration",
	PropMessageID: "amqp.message_id", PropType: "amqp.type", PropUserID: "amqp.user_id", PropAppID: "amqp.app_id",
}

// HeaderName returns the name of the pair for p; "" if there is none.
func (p Property) HeaderName() string { return headerNames[p] }

// Text returns the text of the pair for a property; nil if there is none. The result may be a slice of scratch, which
// must be empty.
func (f *Fields) Text(p Property, scratch []byte) []byte {
	switch {
	case headerNames[p] == "":
		return nil
	case p == PropPriority && f[p] != nil:
		return strconv.AppendUint(scratch, uint64(f[p][0]), 10)
	case p == PropCorrelationID:
		id, binary := f.Correlation()
		if binary {
			return appendBinaryID(scratch, id)
		}
		return id
	}
	return f[p]
}

// octets has each byte at its own index, for values of Fields that are not in a client's input.
var octets = func() (all [math.MaxUint8 + 1]byte) {
	for i := range all {
		all[i] = byte(i)
	}
	return all
}()

// Take sets the property for a pair whose name is in allowed, a set of property flags, and reports whether it did. It
// leaves a pair alone whose text the property cannot have. It never sets user-id, which a client must not claim.
func (f *Fields) Take(allowed uint16, name, text []byte) bool {
	p := Property(0)
	for p < PropertyCount && headerNames[p] != string(name) {
		p++
	}
	switch {
	case len(name) == 0 || allowed&p.Flag() == 0 || p == PropertyCount || p == PropUserID:
		return false
	case text == nil || len(text) > ShortMax:
		return false
	case p == PropPriority:
		n, ok := ParseExpiration(text)
		if !ok || n > math.MaxUint8 {
			return false
		}
		text = octets[n : n+1]
	case p == PropExpiration:
		if _, ok := ParseExpiration(text); !ok {
			return false
		}
	}
	f[p] = text
	return true
}

// binaryIDPrefix precedes the hexadecimal digits of a binary id. Spec: OASIS AMQP JMS Mapping, message ids.
const binaryIDPrefix = "ID:AMQP_BINARY:"

func appendBinaryID(b, id []byte) []byte {
	b = append(b, binaryIDPrefix...)
	for _, c := range id {
		b = append(b, hexDigits[c>>4], hexDigits[c&15])
	}
	return b
}

// AppendCorrelationText appends CorrelationHeader to a table if text is what Fields.Text makes of a binary or a long
// correlation id, and reports whether it did.
func AppendCorrelationText(table, text []byte) (_ []byte, ok bool) {
	if digits, binary := bytes.CutPrefix(text, []byte(binaryIDPrefix)); binary {
		if b, ok := appendHexField(table, CorrelationHeader, digits); ok {
			return b, true
		}
	}
	if len(text) > ShortMax {
		return AppendCorrelation(table, text), true
	}
	return table, false
}

// appendHexField appends a byte array that is given in hexadecimal digits, unless these are malformed.
func appendHexField(table []byte, name string, digits []byte) (_ []byte, ok bool) {
	b := AppendField(table, name, 'x', "")
	b, err := hex.AppendDecode(appendLong(b[:len(b)-4], uint32(len(digits)/2)), digits)
	if err != nil {
		return table, false
	}
	return b, true
}

const (
	// keyHexHeader takes the place of a KeyHeader that is no text. It has hexadecimal digits, or noKey.
	keyHexHeader = KeyHeader + "-hex"
	noKey        = "null"
)

// HeaderText returns the pair for a field of the headers, in the form of RawTable.Lookup. ok is false for a table, an
// array and a byte array. The text may be a slice of scratch, which must be empty. It need not satisfy IsText.
func HeaderText(name []byte, kind byte, value, scratch []byte) (_, text []byte, ok bool) {
	switch isKey := string(name) == KeyHeader; {
	case isKey && kind == 'V':
		return []byte(keyHexHeader), append(scratch, noKey...), true
	case isKey && (kind == 'x' || kind == 'S' && !IsText(value)):
		return []byte(keyHexHeader), hex.AppendEncode(scratch, value), true
	case kind == 0 || kind == 'F' || kind == 'A' || kind == 'x':
		return nil, nil, false
	}
	return name, ValueText(kind, value, scratch), true
}

// AppendHeaderText appends the field for a pair to a table. It is the reverse of HeaderText, but all other fields than
// the key stay strings. name has at most ShortMax bytes.
func AppendHeaderText(table, name, text []byte) []byte {
	if string(name) == keyHexHeader {
		if string(text) == noKey {
			return AppendKey(table, nil)
		}
		if b, ok := appendHexField(table, KeyHeader, text); ok {
			return b
		}
	}
	return AppendField(table, name, 'S', text)
}
