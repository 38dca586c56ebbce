package amqp

import (
	"encoding/base64"
	"strings"
)

// Earlier versions stored annotations as a list of short strings. The list has the trace id, the user, the keys of BCC
// and the idempotency key, in this order and each only if present. All but the keys of BCC have a prefix.
const (
	legacyTrace = "\x00trace:" // followed by the id
	legacyUser  = "\x00user:"  // followed by the UserHash in base64
	// legacyKey is followed by the value in base64. The value may have a second part, behind a colon.
	legacyKey = "\x00stamp:"
)

// ParseLegacyAnnotations decodes the annotations in a record that an earlier version has written. It copies b, and
// leaves out what it cannot decode.
func ParseLegacyAnnotations(b []byte) (a Annotations) {
	var list []string
	for len(b) > 0 {
		end := min(1+int(b[0]), len(b))
		list, b = append(list, string(b[1:end])), b[end:]
	}
	if n := len(list); n > 0 && strings.HasPrefix(list[n-1], legacyKey) {
		first, second, _ := strings.Cut(list[n-1][len(legacyKey):], ":")
		if key := fromBase64(first); key != "" {
			a = a.With(AnnotationIdempotencyKey, key+fromBase64(second))
		}
		list = list[:n-1]
	}
	trace, list := cutLegacy(list, legacyTrace)
	user, list := cutLegacy(list, legacyUser)
	return a.With(AnnotationTrace, trace).With(AnnotationUser, fromBase64(user)).WithBCC(list)
}

// cutLegacy removes the first string of list if it is a value behind the prefix.
func cutLegacy(list []string, prefix string) (value string, rest []string) {
	if len(list) > 0 {
		if value, ok := strings.CutPrefix(list[0], prefix); ok && value != "" {
			return value, list[1:]
		}
	}
	return "", list
}

// fromBase64 returns "" for invalid text.
func fromBase64(text string) string {
	b, err := base64.RawStdEncoding.DecodeString(text)
	if err != nil {
		return ""
	}
	return string(b)
}
