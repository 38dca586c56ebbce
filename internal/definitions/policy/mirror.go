package policy

import (
	"fmt"

	"github.com/warrenmq/warren/internal/definitions/term"
)

var (
	mirrorKeys = []string{
		"ha-mode", "ha-params", "ha-sync-mode", "ha-sync-batch-size", "ha-promote-on-shutdown", "ha-promote-on-failure",
	}
	operatorMirrorKeys = mirrorKeys[:3]
)

// checkMirrors returns the first fault of the ha- keys in d.
func checkMirrors(d map[string]any) string {
	mode, ok := d["ha-mode"]
	if !ok {
		for _, name := range mirrorKeys {
			if _, ok := d[name]; ok {
				return "ha-mode must be specified to specify ha-params, ha-sync-mode or ha-promote-on-shutdown"
			}
		}
		return ""
	}
	if fault := checkMode(mode, d); fault != "" {
		return fault
	}
	if v, ok := d["ha-sync-mode"]; ok && !word("manual", "automatic")(v) {
		return `ha-sync-mode must be "manual" or "automatic", got ` + term.JSONErlang(v)
	}
	if v, ok := d["ha-sync-batch-size"]; ok && !atLeast(1)(v) {
		return fmt.Sprintf("ha-sync-batch-size takes an integer greater than 0, %s given", term.JSONErlang(v))
	}
	for _, name := range mirrorKeys[4:] {
		if v, ok := d[name]; ok && !word("always", "when-synced")(v) {
			return fmt.Sprintf(`%s must be "always" or "when-synced", got %s`, name, term.JSONErlang(v))
		}
	}
	return ""
}

// checkMode returns the fault of ha-mode and the ha-params in d.
func checkMode(mode any, d map[string]any) string {
	params, has := d["ha-params"]
	given := "none"
	if has {
		given = term.JSONErlang(params)
	}
	switch mode {
	case "all":
		if has {
			return `ha-mode="all" does not take parameters`
		}
	case "exactly":
		if !atLeast(1)(params) {
			return fmt.Sprintf(`ha-mode="exactly" takes an integer, %s given`, given)
		}
	case "nodes":
		list, ok := params.([]any)
		if !ok {
			return fmt.Sprintf(`ha-mode="nodes" takes a list, %s given`, given)
		}
		if len(list) == 0 {
			return `ha-mode="nodes" list must be non-empty`
		}
		var others []any
		for _, node := range list {
			if !is[string](node) {
				others = append(others, node)
			}
		}
		if len(others) > 0 {
			return fmt.Sprintf(`ha-mode="nodes" takes a list of strings, %s was not a string`, term.JSONErlang(others))
		}
	default:
		return term.JSONErlang(mode) + " is not a valid ha-mode value"
	}
	return ""
}
