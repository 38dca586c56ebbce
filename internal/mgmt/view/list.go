package view

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A Query contains the parameters of a request for objects.
type Query struct {
	columns  *columns
	sort     *columns // a single path, or nil
	reverse  bool
	page     int // from 1; 0: not paged
	pageSize int
	name     func(string) bool // filter; nil: all
	searchIn []*columns        // paths of further texts that may pass the name filter in place of the name

	conditions []condition

	sortText, columnsText string // original text
}

// A condition selects objects by the value at path: either the objects with a value, or the objects without. 0, false,
// empty and missing count as no value.
type condition struct {
	path      *columns
	text      string // original text of path
	something bool
}

const (
	defaultPageSize = 100
	searchInMax     = 8 // fields; each field is a pass over the list
	// MaxPageSize is the limit for clients.
	MaxPageSize = 500
)

// An Error reports an invalid Query. Kind and Reason are RabbitMQ's words.
type Error struct{ Kind, Reason string }

// Error returns the reason.
func (e *Error) Error() string { return e.Reason }

var errParameters = &Error{"bad_request", "Pagination parameters are invalid"}

// ParseQuery parses columns, sort, sort_reverse, page, page_size up to longest, name and use_regex, and Warren's own
// search_in, has and lacks. As in RabbitMQ filters apply only to paged lists. The error is an *Error.
func ParseQuery(v url.Values, longest int) (*Query, error) {
	q := &Query{
		columns:     parseColumns(v.Get("columns")),
		reverse:     v.Get("sort_reverse") == "true",
		sortText:    v.Get("sort"),
		columnsText: v.Get("columns"),
	}
	if s := v.Get("sort"); s != "" {
		q.sort = &columns{}
		q.sort.add(s)
	}
	if !v.Has("page") {
		return q, nil
	}
	var err error
	q.page, err = strconv.Atoi(v.Get("page"))
	if err != nil {
		return nil, errParameters
	}
	size := "undefined"
	q.pageSize = defaultPageSize
	if v.Has("page_size") {
		size = v.Get("page_size")
		q.pageSize, err = strconv.Atoi(size)
		if err != nil {
			return nil, errParameters
		}
	}
	if q.page < 1 || q.pageSize < 1 || q.pageSize > longest {
		return nil, &Error{"invalid_pagination_parameters",
			fmt.Sprintf("Invalid pagination parameters: page number %d, page size %s", q.page, size)}
	}
	for path := range strings.SplitSeq(v.Get("search_in"), ",") {
		if path != "" {
			q.searchIn = append(q.searchIn, parseColumns(path))
		}
	}
	if len(q.searchIn) > searchInMax {
		return nil, &Error{"bad_request", fmt.Sprintf("search_in has more than %d fields", searchInMax)}
	}
	q.conditions = append(conditions(v.Get("has"), true), conditions(v.Get("lacks"), false)...)
	return q, q.filter(v.Get("name"), v.Get("use_regex") == "true")
}

// conditions parses "messages,policy".
func conditions(list string, something bool) (out []condition) {
	for path := range strings.SplitSeq(list, ",") {
		if path != "" {
			out = append(out, condition{parseColumns(path), path, something})
		}
	}
	return out
}

// Ahead returns the number of objects, from the first object, that are needed for the response; 0 means all.
func (q *Query) Ahead() int { return q.page * q.pageSize }

// expressionMax limits a name filter, in bytes. Go's expressions do not backtrack, so their length bounds their time.
const expressionMax = 1024

// filter sets the name filter: names that contain text, or that match text as a regular expression. The filter ignores
// case.
func (q *Query) filter(text string, expression bool) error {
	switch {
	case text == "":
	case expression && len(text) > expressionMax:
		return &Error{"bad_request", fmt.Sprintf("the name filter has more than %d bytes", expressionMax)}
	case expression:
		re, err := regexp.Compile("(?i)" + text)
		if err != nil {
			return &Error{"bad_request", fmt.Sprintf("the name filter is not a regular expression: %v", err)}
		}
		q.name = re.MatchString
	default:
		lower := strings.ToLower(text)
		q.name = func(s string) bool { return strings.Contains(strings.ToLower(s), lower) }
	}
	return nil
}

// A sortKey is a value for sorting. The order of types is RabbitMQ's: numbers, words, strings.
// A missing value counts as 0.
type sortKey struct {
	kind  keyKind
	num   float64
	text  string
	found bool
}

type keyKind uint8

const (
	keyNumber keyKind = iota
	keyWord
	keyText
)

func (k *sortKey) set(kind keyKind, num float64, text string) { *k = sortKey{kind, num, text, true} }

func (k *sortKey) compare(o *sortKey) int {
	return cmp.Or(cmp.Compare(k.kind, o.kind), cmp.Compare(k.num, o.num), strings.Compare(k.text, o.text))
}

// nothing reports whether the value is 0, false or empty.
func (k *sortKey) nothing() bool { return k.num == 0 && k.text == "" }

// A Source provides the contents of a list.
type Source[T any] struct {
	Items []T
	Order func(a, b T) int // default order; nil: Items are already sorted
	// Returns the column name, for the name filter. nil: the list does not support pages, like some of RabbitMQ's.
	Name func(T) string
	Put  func(*Encoder, T) // writes the members of one object, without its Object and End

	// Fetch, if not nil, is called before Put, with the items and the columns that are needed; "" means all columns.
	Fetch func(items []T, columns string)
	// Pace, if not nil, is called now and then while the items are filtered, sorted and written. It may wait.
	Pace func()

	// Total and Filtered are the numbers of additional objects that are not in Items because they come after the page.
	// Total ignores the filter.
	Total, Filtered int
}

// paced is like slices.All, and calls Pace between the items.
func (src *Source[T]) paced(items []T) iter.Seq2[int, T] {
	const paceEvery = 16 // items
	return func(yield func(int, T) bool) {
		for i := 0; i < len(items) && yield(i, items[i]); i++ {
			if i%paceEvery == 0 && src.Pace != nil {
				src.Pace()
			}
		}
	}
}

// flushAt is the size in bytes at which the buffer is written.
const flushAt = 32 << 10

// WriteList writes the objects of src that q selects to w, as an array or, if q is paged, as an object that contains
// the array. An *Error is returned before anything is written. Any other error is from w.
func WriteList[T any](w io.Writer, q *Query, src Source[T]) error {
	items, total := src.Items, len(src.Items)+src.Total
	if src.Name == nil && q.page > 0 {
		whole := *q
		whole.page, whole.name, whole.conditions = 0, nil, nil
		q = &whole
	}
	items = matching(q, items, &src)
	found := len(items)
	items = ordered(q, items, &src)
	filtered := found + src.Filtered
	e := &Encoder{out: w}
	if q.page > 0 {
		from := (q.page - 1) * q.pageSize
		if from > 0 && from >= filtered || from < 0 {
			reason := fmt.Sprintf("Page out of range, page: %d page size: %d, len: %d", q.page, q.pageSize, filtered)
			return &Error{"page_out_of_range", reason}
		}
		items = items[min(from, len(items)):min(from+q.pageSize, len(items))]
		e.Object("")
		e.Int("filtered_count", int64(filtered))
		e.Int("item_count", int64(len(items)))
		e.Array("items")
	} else {
		e.Array("")
	}
	e.levels[len(e.levels)-1].want = q.columns
	if src.Fetch != nil {
		src.Fetch(items, q.columnsText)
	}
	for _, it := range src.paced(items) {
		e.Object("")
		src.Put(e, it)
		e.End()
		if e.err != nil {
			return e.err
		}
	}
	e.End()
	if q.page > 0 {
		e.Int("page", int64(q.page))
		e.Int("page_count", int64((filtered+q.pageSize-1)/q.pageSize))
		e.Int("page_size", int64(q.pageSize))
		e.Int("total_count", int64(total))
		e.End()
	}
	e.flush(1)
	return e.err
}

// matching returns the items that pass the name filter and the conditions of q.
func matching[T any](q *Query, items []T, src *Source[T]) []T {
	if q.name != nil {
		items = named(q, items, src)
	}
	for i := range q.conditions {
		c := &q.conditions[i]
		if src.Fetch != nil {
			src.Fetch(items, c.text)
		}
		items = meeting(items, c, src)
	}
	return items
}

// named returns the items that pass the name filter of q, by their name or by a text at a path of q.searchIn.
func named[T any](q *Query, items []T, src *Source[T]) (out []T) {
	var texts []func(T) sortKey
	for _, path := range q.searchIn {
		texts = append(texts, values(path, src.Put))
	}
	for _, it := range src.paced(items) {
		passes := func(text func(T) sortKey) bool {
			k := text(it)
			return k.kind == keyText && q.name(k.text)
		}
		if q.name(src.Name(it)) || slices.ContainsFunc(texts, passes) {
			out = append(out, it)
		}
	}
	return out
}

// values returns a function that returns the value at path of an item.
func values[T any](path *columns, put func(*Encoder, T)) func(T) sortKey {
	e := &Encoder{key: &sortKey{}}
	return func(it T) sortKey {
		*e.key = sortKey{}
		e.levels = append(e.levels[:0], level{want: path})
		put(e, it)
		return *e.key
	}
}

// meeting returns the items that satisfy c.
func meeting[T any](items []T, c *condition, src *Source[T]) (out []T) {
	value := values(c.path, src.Put)
	for _, it := range src.paced(items) {
		if k := value(it); k.nothing() != c.something {
			out = append(out, it)
		}
	}
	return out
}

// A placed is an item with its sort key.
type placed[T any] struct {
	key  sortKey
	at   int // index in Source.Items
	item T
}

// ordered returns items in the order specified by q. For a paged list the result omits the items after the page, so not
// all items need sorting.
func ordered[T any](q *Query, items []T, src *Source[T]) []T {
	if q.sort == nil && src.Order == nil && !q.reverse {
		return items
	}
	value := func(T) (k sortKey) { return k }
	if q.sortText == "name" && src.Name != nil {
		value = func(it T) (k sortKey) {
			k.set(keyText, 0, src.Name(it))
			return k
		}
	} else if q.sort != nil {
		if src.Fetch != nil {
			src.Fetch(items, q.sortText)
		}
		value = values(q.sort, src.Put)
	}
	compare := func(a, b placed[T]) int {
		c := a.key.compare(&b.key)
		if c == 0 && src.Order != nil {
			c = src.Order(a.item, b.item)
		}
		if c == 0 {
			c = cmp.Compare(a.at, b.at)
		}
		if q.reverse {
			return -c
		}
		return c
	}
	most := len(items)
	if n := q.Ahead(); n > 0 {
		most = min(most, n)
	}
	first := make([]placed[T], 0, min(len(items), 2*most)) // sorted up to most after each cut
	cut := false
	for i, it := range src.paced(items) {
		p := placed[T]{value(it), i, it}
		if cut && compare(p, first[most-1]) > 0 {
			continue
		}
		if len(first) == cap(first) {
			slices.SortFunc(first, compare)
			first, cut = first[:most], true
		}
		first = append(first, p)
	}
	slices.SortFunc(first, compare)
	out := make([]T, min(most, len(first)))
	for i := range out {
		out[i] = first[i].item
	}
	return out
}

// WriteObject writes one object, reduced to the columns in q. put writes its members.
func WriteObject(w io.Writer, q *Query, put func(*Encoder)) error {
	e := &Encoder{out: w}
	e.Object("")
	e.levels[0].want = q.columns
	put(e)
	e.End()
	e.flush(1)
	return e.err
}
