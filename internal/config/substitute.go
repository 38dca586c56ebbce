package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// A substitution replaces $(name) in the values of files, as RabbitMQ does: by another setting of the files, or else by
// an environment variable. The replacement may contain such references too. A value that is $(<name) as a whole is
// replaced by the contents of a file.
type substitution struct {
	settings map[string]Assignment
	env      []string
	known    map[string]replacement // results so far, by name
}

type replacement struct {
	text  string
	fault error
}

var errCycle = errors.New("it leads back to itself")

// substitute replaces the references in the values of files, which have one assignment per key. A reference that cannot
// be resolved sets fault. The fault is reported only if the setting is used.
func substitute(files []Assignment, env []string) []Assignment {
	s := substitution{settings: map[string]Assignment{}, env: env, known: map[string]replacement{}}
	for _, a := range files {
		s.settings[a.Key] = a
	}
	for i, a := range files {
		if strings.Contains(a.Value, "$(") {
			files[i].written = a.Value
			files[i].Value, files[i].fault = s.value(a)
		}
	}
	return files
}

// value returns the value of a setting with all references replaced.
func (s *substitution) value(a Assignment) (string, error) {
	if name, ok := strings.CutPrefix(a.Value, "$(<"); ok && strings.HasSuffix(name, ")") {
		name = strings.TrimSpace(strings.TrimSuffix(name, ")"))
		if !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(a.file), name)
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return "", err
		}
		return s.fill(strings.TrimSuffix(strings.TrimSuffix(string(text), "\n"), "\r"))
	}
	return s.fill(a.Value)
}

// fill replaces all references in text. A $( without a closing bracket is plain text.
func (s *substitution) fill(text string) (string, error) {
	var out strings.Builder
	for {
		before, rest, _ := strings.Cut(text, "$(")
		name, after, found := strings.Cut(rest, ")")
		if !found {
			out.WriteString(text)
			return out.String(), nil
		}
		in, err := s.lookUp(strings.Trim(name, " "))
		if err != nil {
			return "", err
		}
		if out.Len()+len(in) > maxFileBytes {
			return "", fmt.Errorf("longer than %d bytes", maxFileBytes)
		}
		out.WriteString(before + in)
		text = after
	}
}

// lookUp returns the replacement for a name. Results are cached, since nested references could take exponential time.
func (s *substitution) lookUp(name string) (string, error) {
	if r, ok := s.known[name]; ok {
		return r.text, r.fault
	}
	s.known[name] = replacement{fault: fmt.Errorf("$(%s): %w", name, errCycle)} // detects cycles
	var r replacement
	if a, ok := s.settings[strings.ReplaceAll(name, `\.`, ".")]; ok {
		r.text, r.fault = s.value(a)
	} else if value, ok := variable(s.env, name); ok {
		r.text, r.fault = s.fill(value)
	} else {
		r.fault = fmt.Errorf("$(%s) is neither an environment variable nor a setting of the file", name)
	}
	s.known[name] = r
	return r.text, r.fault
}

func variable(env []string, name string) (string, bool) {
	for _, e := range env {
		if value, ok := strings.CutPrefix(e, name+"="); ok && name != "" {
			return value, true
		}
	}
	return "", false
}
