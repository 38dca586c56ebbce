package pattern

import (
	"encoding/binary"
	"sync"
	"unsafe"

	"go.elara.ws/pcre/lib"
	"modernc.org/libc"
	"modernc.org/libc/sys/types"
)

// The library is C code translated to Go. The library has its own memory, outside Go's heap. Each goroutine that calls
// the library needs the state that C keeps per thread. A pcreState holds that state, and a buffer in the library's
// memory to which expressions and names are copied. The pool of pcreStates grows to the highest number that was ever in
// use at the same time.

// A pcreState calls PCRE for one goroutine at a time. Its fields contain addresses in the library's memory.
type pcreState struct {
	thread   *libc.TLS
	lenient  uintptr // context in which unknown escapes stand for their letters, as in the first version of PCRE
	limits   uintptr // limits of matches
	counts   uintptr // the same limits, and the callout that counts steps
	meter    uintptr // buffer for the callout: 8 bytes for the steps that are left, and 8 for those of an item
	found    uintptr // buffer for a match's position, which is not used
	errorBuf uintptr // buffer for an error: 4 bytes for the number, and 8 bytes at offset 8 for the position
	text     uintptr // buffer for an expression, a name or a message
	textSize int     // size of text in bytes
}

const (
	meterSize = 16 // bytes

	attemptsMax = 1_000_000 // a tenth of the limit in RabbitMQ's PCRE
	memoryMax   = 10 << 10  // memory limit of a match in KiB

	messageMax = 256 // bytes
)

var idle struct {
	sync.Mutex
	states []*pcreState
}

func acquireState() *pcreState {
	idle.Lock()
	defer idle.Unlock()
	if n := len(idle.states); n > 0 {
		s := idle.states[n-1]
		idle.states = idle.states[:n-1]
		return s
	}
	t := libc.NewTLS()
	s := &pcreState{
		thread:   t,
		lenient:  lib.Xpcre2_compile_context_create_8(t, 0),
		limits:   lib.Xpcre2_match_context_create_8(t, 0),
		counts:   lib.Xpcre2_match_context_create_8(t, 0),
		meter:    libc.Xmalloc(t, meterSize),
		found:    lib.Xpcre2_match_data_create_8(t, 1, 0),
		errorBuf: libc.Xmalloc(t, 16),
	}
	lib.Xpcre2_set_compile_extra_options_8(t, s.lenient, lib.DPCRE2_EXTRA_BAD_ESCAPE_IS_LITERAL)
	for _, context := range []uintptr{s.limits, s.counts} {
		lib.Xpcre2_set_match_limit_8(t, context, attemptsMax)
		lib.Xpcre2_set_heap_limit_8(t, context, memoryMax)
	}
	// The translated code uses the value of a Go function as a pointer to a C function. The value of a top-level
	// function never moves.
	callout := countItem
	lib.Xpcre2_set_callout_8(t, s.counts, *(*uintptr)(unsafe.Pointer(&callout)), s.meter)
	return s
}

// countItem is the callout before each item of an expression. It ends the match when no steps are left.
func countItem(_ *libc.TLS, _, meter uintptr) int32 {
	m := libc.GoBytes(meter, meterSize)
	left := binary.NativeEndian.Uint64(m) - binary.NativeEndian.Uint64(m[8:])
	binary.NativeEndian.PutUint64(m, left)
	if int64(left) < 0 {
		return lib.DPCRE2_ERROR_CALLOUT
	}
	return 0
}

// release makes s available to other goroutines.
func (s *pcreState) release() {
	idle.Lock()
	defer idle.Unlock()
	idle.states = append(idle.states, s)
}

// put copies text to the library's memory, where it stays until the next call.
func (s *pcreState) put(text string) (at uintptr, size lib.Tsize_t) {
	if len(text) >= s.textSize {
		libc.Xfree(s.thread, s.text)
		s.textSize = max(2*len(text), messageMax)
		s.text = libc.Xmalloc(s.thread, types.Size_t(s.textSize))
	}
	copy(libc.GoBytes(s.text, len(text)), text)
	return s.text, lib.Tsize_t(len(text))
}

// compile returns a compiled expression. Release it with free.
func (s *pcreState) compile(source string, options uint32) (code uintptr, err error) {
	at, size := s.put(source)
	fault := libc.GoBytes(s.errorBuf, 16)
	var number int32
	for _, dialect := range []uintptr{0, s.lenient} {
		code = lib.Xpcre2_compile_8(s.thread, at, size, options, s.errorBuf, s.errorBuf+8, dialect)
		if code != 0 {
			return code, nil
		}
		number = int32(binary.NativeEndian.Uint32(fault))
		if number != lib.DPCRE2_ERROR_UNKNOWN_ESCAPE {
			break
		}
	}
	place := int(binary.NativeEndian.Uint64(fault[8:]))
	reason, ok := reasons[number]
	if !ok {
		lib.Xpcre2_get_error_message_8(s.thread, number, at, messageMax)
		reason = libc.GoString(at)
	}
	return 0, &Error{reason, place}
}

func (s *pcreState) match(code uintptr, name string) bool {
	at, size := s.put(name)
	return lib.Xpcre2_match_8(s.thread, code, at, size, 0, 0, s.found, s.limits) >= 0
}

// matchCounted is like match, with a budget of steps. Each item of the expression costs itemSteps. left is negative if
// the match was aborted, for whatever reason.
func (s *pcreState) matchCounted(code uintptr, name string, steps, itemSteps int64) (matches bool, left int64) {
	m := libc.GoBytes(s.meter, meterSize)
	binary.NativeEndian.PutUint64(m, uint64(steps))
	binary.NativeEndian.PutUint64(m[8:], uint64(itemSteps))
	at, size := s.put(name)
	result := lib.Xpcre2_match_8(s.thread, code, at, size, 0, 0, s.found, s.counts)
	left = int64(binary.NativeEndian.Uint64(m))
	if left < 0 || result < 0 && result != lib.DPCRE2_ERROR_NOMATCH {
		return false, -1
	}
	return result >= 0, left
}

func free(code uintptr) {
	s := acquireState()
	defer s.release()
	lib.Xpcre2_code_free_8(s.thread, code)
}
