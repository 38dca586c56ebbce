package mqctl

import (
	"reflect"
	"regexp"
	"strings"

	parameters "github.com/warrenmq/warren/internal/definitions/parameter"
)

// Output of mqctl ends up in terminals, tickets and the logs of scripts. So the output shows no secrets of links, not
// even to an administrator. Only exported definitions contain the secrets, because they are a backup.

// maskedValue is the column for the value of a parameter.
func maskedValue(o object) any {
	return inJSON("value")(object{"value": parameters.Masked(o["value"])})
}

// maskValues masks the member value of each object, if it has one.
func maskValues(objects []object) {
	for _, o := range objects {
		if value, ok := o["value"]; ok {
			o["value"] = parameters.Masked(value)
		}
	}
}

// maskedJSON returns the value of a parameter, as the user has typed it, for display. An invalid value is left out if
// it may contain a URI.
func maskedJSON(text string) string {
	value, err := asJSON(text)
	if err != nil && strings.Contains(text, "://") {
		return "..."
	}
	if masked := parameters.Masked(value); !reflect.DeepEqual(masked, value) {
		return compact(masked)
	}
	return text
}

var passwordInURI = regexp.MustCompile(`(://[^\s:/@"']*:)[^\s"']+@`)

// maskedText masks the passwords of URIs in the text of an error, which may repeat the command line.
func maskedText(text string) string { return passwordInURI.ReplaceAllString(text, "$1********@") }
