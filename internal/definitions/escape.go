package definitions

import (
	"reflect"
	"strings"
	"unicode/utf8"
)

// AMQP allows any bytes in names, routing keys and arguments, and JSON replaces bytes that are not UTF-8. A backup must
// keep them. So Escape writes such a byte as a character from the end of Unicode's last area for private use.
const escapeBase = 0x10FE00

func isEscape(r rune) bool { return r >= escapeBase && r <= escapeBase+0xFF }

// Escape returns valid UTF-8 from which Unescape restores s. Other text stays as it is.
func Escape(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, isEscape) {
		return s
	}
	var out []byte
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 || isEscape(r) {
			out, s = utf8.AppendRune(out, escapeBase+rune(s[0])), s[1:]
		} else {
			out, s = append(out, s[:size]...), s[size:]
		}
	}
	return string(out)
}

// Unescape undoes Escape.
func Unescape(s string) string {
	if !strings.ContainsFunc(s, isEscape) {
		return s
	}
	var out []byte
	for _, r := range s {
		if isEscape(r) {
			out = append(out, byte(r-escapeBase))
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return string(out)
}

// MapStrings returns a deep copy of d in which f has replaced each string, including the keys of objects. The copy has
// no Skipped.
func (d *Document) MapStrings(f func(string) string) *Document {
	plain := *d
	plain.Skipped = nil
	return mapStrings(reflect.ValueOf(&plain), f).Interface().(*Document)
}

func mapStrings(v reflect.Value, f func(string) string) reflect.Value {
	if v.IsZero() {
		return v
	}
	out := reflect.New(v.Type()).Elem()
	switch v.Kind() {
	case reflect.String:
		out.SetString(f(v.String()))
	case reflect.Interface:
		out.Set(mapStrings(v.Elem(), f))
	case reflect.Pointer:
		out.Set(reflect.New(v.Type().Elem()))
		out.Elem().Set(mapStrings(v.Elem(), f))
	case reflect.Struct:
		for i := range v.NumField() {
			out.Field(i).Set(mapStrings(v.Field(i), f))
		}
	case reflect.Slice:
		out.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		for i := range v.Len() {
			out.Index(i).Set(mapStrings(v.Index(i), f))
		}
	case reflect.Map:
		out.Set(reflect.MakeMapWithSize(v.Type(), v.Len()))
		for key, value := range v.Seq2() {
			out.SetMapIndex(mapStrings(key, f), mapStrings(value, f))
		}
	default:
		return v
	}
	return out
}
