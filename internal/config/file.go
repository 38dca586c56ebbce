package config

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// maxFileBytes is the limit for the size of a settings file. Larger files are errors.
const maxFileBytes = 1 << 20

// readPath reads a file, or all *.conf files of a folder, sorted by name.
func (l *loader) readPath(path string) {
	info, err := os.Stat(path)
	if err == nil && info.IsDir() {
		files, _ := filepath.Glob(filepath.Join(path, "*.conf")) // sorted; the pattern is valid
		for _, f := range files {
			l.readPath(f)
		}
		return
	}
	f, err := os.Open(path)
	if err != nil {
		l.faults = append(l.faults, fmt.Errorf("open the settings: %w; name a readable file with --config", err))
		return
	}
	defer f.Close()
	l.readFile(path, f)
}

func (l *loader) readFile(name string, f io.Reader) {
	if slices.Contains(l.reading, name) {
		l.fault(name, errors.New("includes itself"))
		return
	}
	l.reading = append(l.reading, name)
	defer func() { l.reading = l.reading[:len(l.reading)-1] }()
	lines := bufio.NewScanner(io.LimitReader(f, maxFileBytes+1))
	lines.Buffer(nil, maxFileBytes)
	n, size := 0, 0
	for lines.Scan() {
		n++
		size += len(lines.Bytes()) + 1
		where := fmt.Sprintf("%s:%d", name, n)
		if m := includeLine.FindStringSubmatch(lines.Text()); m != nil {
			l.include(where, name, m[1])
			continue
		}
		key, value, err := splitLine(lines.Text())
		if m := longValue.FindStringSubmatch(lines.Text()); m != nil && err == nil {
			var more int
			value, more, err = readLongValue(m[1], lines)
			n, size = n+more, size+len(value)
		}
		if err != nil {
			l.fault(where, err)
		} else if key != "" {
			l.given = append(l.given, Assignment{Where: where, Key: key, Value: value, file: name})
		}
	}
	if err := lines.Err(); err != nil {
		l.fault(name, err)
	}
	if size > maxFileBytes+1 {
		l.fault(name, fmt.Errorf("longer than %d bytes", maxFileBytes))
	}
}

// longValue matches the first line of a value between two lines of three single quotes, as in RabbitMQ 4.
var longValue = regexp.MustCompile(`^[^=#]+=\s*'''(.*)$`)

// readLongValue returns such a value, and the number of lines that it has read. first is the rest of the first line.
func readLongValue(first string, lines *bufio.Scanner) (value string, n int, err error) {
	var text strings.Builder
	for line := first; ; line, n = lines.Text(), n+1 {
		inside, _, closed := strings.Cut(line, "'''")
		text.WriteString(inside + "\n")
		if closed {
			return strings.TrimSpace(text.String()), n, nil
		}
		if !lines.Scan() {
			return "", n, errors.New("the value begins with ''' and has no end")
		}
	}
}

var includeLine = regexp.MustCompile(`^\s*include\s+([^\s#=]+)\s*(?:#.*)?$`)

// include handles a line "include conf.d/*.conf". The pattern is relative to the folder of the file that contains the
// line.
func (l *loader) include(where, file, pattern string) {
	if !filepath.IsAbs(pattern) {
		pattern = filepath.Join(filepath.Dir(file), pattern)
	}
	files, err := filepath.Glob(pattern)
	if err != nil || files == nil { // not an error in RabbitMQ
		l.warn(where, "there is no file "+pattern, false)
	}
	for _, f := range files {
		l.readPath(f)
	}
}

// splitLine splits a line into key and value. The key is empty for empty lines and comments. As in RabbitMQ a # starts
// a comment anywhere, so a value that contains a # must be in single quotes.
func splitLine(line string) (key, value string, err error) {
	line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff"))
	if line == "" || line[0] == '#' {
		return "", "", nil
	}
	key, value, found := strings.Cut(line, "=")
	key, value = strings.TrimSpace(key), strings.TrimSpace(value)
	key = strings.ReplaceAll(key, `\.`, ".") // the variable word of a key may contain dots
	if !found || key == "" || strings.ContainsAny(key, " \t#'\"") {
		return "", "", errors.New("expected `key = value`")
	}
	if quoted, ok := strings.CutPrefix(value, "'"); ok {
		inside, rest, closed := strings.Cut(quoted, "'")
		rest = strings.TrimSpace(rest)
		if closed && (rest == "" || rest[0] == '#') {
			return key, inside, nil
		}
	}
	value, _, _ = strings.Cut(value, "#")
	value = strings.TrimSpace(value)
	if value == "" {
		return "", "", fmt.Errorf("%s has no value", key)
	}
	return key, value, nil
}
