package secret

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/warrenmq/warren/internal/config/erlang"
)

// A Value is an Erlang term of one of the types that settings can have. Text is the setting's value.
type Value struct {
	Kind Kind
	Text string
}

// A Kind is an Erlang type. The type matters only to RabbitMQ: Warren treats all settings as text.
type Kind uint8

// The kinds, with Erlang's notation.
const (
	Binary  Kind = iota // <<"text">>
	String              // "text"
	Atom                // text, or 'text'
	Integer             // 123
)

var (
	atomTerm    = regexp.MustCompile(`^[a-z][A-Za-z0-9_@]*$`)
	integerTerm = regexp.MustCompile(`^-?[0-9]+$`)
)

// Parse parses a value in Erlang's notation. Text that does not look like a term is a binary, though rabbitmqctl
// refuses it. Text that begins like a term must be valid.
func Parse(s string) (Value, error) {
	s = strings.TrimSpace(s)
	switch {
	case integerTerm.MatchString(s):
		n, _ := new(big.Int).SetString(s, 10)
		return Value{Integer, n.String()}, nil
	case atomTerm.MatchString(s):
		return Value{Atom, s}, nil
	case s != "" && !strings.ContainsAny(s[:1], `'"{[#`) && !strings.HasPrefix(s, "<<"):
		return Value{Binary, s}, nil
	}
	kinds := map[erlang.Kind]Kind{erlang.Atom: Atom, erlang.String: String, erlang.Binary: Binary}
	t, err := erlang.Parse(s)
	if kind, ok := kinds[t.Kind]; ok && err == nil {
		return Value{kind, t.Text}, nil
	}
	return Value{}, fmt.Errorf(`%s is not a value: text is written <<"text">>`, s)
}

// String formats the value in Erlang's notation.
func (v Value) String() string {
	readable := utf8.ValidString(v.Text) && !strings.ContainsFunc(v.Text, unicode.IsControl)
	switch v.Kind {
	case Binary:
		if readable {
			return "<<" + strconv.Quote(v.Text) + ">>"
		}
		var bytes []string
		for _, b := range []byte(v.Text) {
			bytes = append(bytes, strconv.Itoa(int(b)))
		}
		return "<<" + strings.Join(bytes, ",") + ">>"
	case String:
		return strconv.Quote(v.Text)
	case Atom:
		if !atomTerm.MatchString(v.Text) {
			return "'" + v.Text + "'"
		}
	}
	return v.Text
}

// Tags of Erlang's external term format: https://www.erlang.org/doc/apps/erts/erl_ext_dist
const (
	version       = 131
	smallIntTag   = 97
	intTag        = 98
	atomTag       = 100 // Latin-1
	nilTag        = 106
	stringTag     = 107
	listTag       = 108
	binaryTag     = 109
	smallBigTag   = 110
	smallAtomTag  = 115 // Latin-1
	utf8AtomTag   = 118
	smallUTF8Atom = 119
)

func (v Value) encode() []byte {
	b := []byte{version}
	switch v.Kind {
	case String:
		return appendString(b, []rune(v.Text))
	case Atom:
		b = append(b, utf8AtomTag)
		b = binary.BigEndian.AppendUint16(b, uint16(len(v.Text)))
		return append(b, v.Text...)
	case Integer:
		n, _ := new(big.Int).SetString(v.Text, 10)
		return appendInteger(b, n)
	}
	b = append(b, binaryTag)
	b = binary.BigEndian.AppendUint32(b, uint32(len(v.Text)))
	return append(b, v.Text...)
}

// appendString appends a list of characters. It has a short form if all of them are Latin-1.
func appendString(b []byte, text []rune) []byte {
	if len(text) == 0 {
		return append(b, nilTag)
	}
	if len(text) <= 65535 && slices.Max(text) <= 255 {
		b = binary.BigEndian.AppendUint16(append(b, stringTag), uint16(len(text)))
		for _, c := range text {
			b = append(b, byte(c))
		}
		return b
	}
	b = binary.BigEndian.AppendUint32(append(b, listTag), uint32(len(text)))
	for _, c := range text {
		b = appendInteger(b, big.NewInt(int64(c)))
	}
	return append(b, nilTag)
}

func appendInteger(b []byte, n *big.Int) []byte {
	switch {
	case n.IsInt64() && n.Int64() >= 0 && n.Int64() <= 255:
		return append(b, smallIntTag, byte(n.Int64()))
	case n.IsInt64() && int64(int32(n.Int64())) == n.Int64():
		return binary.BigEndian.AppendUint32(append(b, intTag), uint32(n.Int64()))
	}
	digits, sign := n.Bytes(), byte(0)
	if n.Sign() < 0 {
		sign = 1
	}
	slices.Reverse(digits)
	return append(append(b, smallBigTag, byte(len(digits)), sign), digits...)
}

var errOther = errors.New("it is a term that no setting of Warren's can be")

// decode parses an external term. The first octet catches most wrong passphrases for which the padding happens to be
// valid.
func decode(b []byte) (Value, error) {
	if len(b) < 2 || b[0] != version {
		return Value{}, errDecrypt
	}
	r := reader{rest: b[1:]}
	v, err := r.value()
	if err == nil && (r.short || len(r.rest) > 0) {
		err = errDecrypt
	}
	return v, err
}

// A reader decodes an external term. After reading past the end short is true, and the results are invalid.
type reader struct {
	rest  []byte
	short bool
}

// take returns the next n octets, nil if there are fewer.
func (r *reader) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.short = true
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// number returns the next n octets as a number, -1 if there are fewer.
func (r *reader) number(n int) int {
	b := r.take(n)
	if b == nil {
		return -1
	}
	v := 0
	for _, o := range b {
		v = v<<8 | int(o)
	}
	return v
}

func (r *reader) value() (Value, error) {
	kind, latin1, length := Binary, false, 0
	switch r.number(1) {
	case binaryTag:
		length = r.number(4)
	case stringTag:
		kind, latin1, length = String, true, r.number(2)
	case atomTag:
		kind, latin1, length = Atom, true, r.number(2)
	case smallAtomTag:
		kind, latin1, length = Atom, true, r.number(1)
	case utf8AtomTag:
		kind, length = Atom, r.number(2)
	case smallUTF8Atom:
		kind, length = Atom, r.number(1)
	case nilTag:
		return Value{Kind: String}, nil
	case listTag:
		return r.list()
	case smallIntTag:
		return integer(int64(r.number(1))), nil
	case intTag:
		return integer(int64(int32(r.number(4)))), nil
	case smallBigTag:
		n, sign := r.number(1), r.number(1)
		digits := slices.Clone(r.take(n))
		slices.Reverse(digits)
		v := new(big.Int).SetBytes(digits)
		if sign == 1 {
			v.Neg(v)
		}
		return Value{Integer, v.String()}, nil
	default:
		return Value{}, errOther
	}
	text := r.take(length)
	if text == nil && length != 0 {
		return Value{}, errDecrypt
	}
	if !latin1 {
		return Value{kind, string(text)}, nil
	}
	return Value{kind, runes(text)}, nil
}

// list reads a list of characters.
func (r *reader) list() (Value, error) {
	n := r.number(4)
	if n < 0 || n > len(r.rest) {
		return Value{}, errDecrypt
	}
	var text strings.Builder
	for range n {
		switch r.number(1) {
		case smallIntTag:
			text.WriteRune(rune(r.number(1)))
		case intTag:
			text.WriteRune(rune(r.number(4)))
		default:
			return Value{}, errOther
		}
	}
	if r.number(1) != nilTag {
		return Value{}, errOther
	}
	return Value{String, text.String()}, nil
}

func integer(n int64) Value { return Value{Integer, strconv.FormatInt(n, 10)} }

func runes(latin1 []byte) string {
	out := make([]rune, len(latin1))
	for i, b := range latin1 {
		out[i] = rune(b)
	}
	return string(out)
}
