package store

import (
	"errors"
	"fmt"
	"sync"

	"github.com/warrenmq/warren/internal/machine"
)

// A scratch is the temporary file for the index pages of deep queues, which recovery can rebuild. The file is never
// synced. It is unlinked right after opening, and so disappears however the process ends. Space is allocated in blocks
// and reused. The file is closed when it is empty.
type scratch struct {
	// immutable
	fs   machine.FS
	name string

	mu   sync.Mutex   // guards the fields below
	f    machine.File // nil until it is needed
	end  int64
	free [][]int64 // free[n-1] has the offsets of free runs of n blocks
	used int       // number of pages in the file
}

// pages returns the number of pages in the file.
func (s *scratch) pages() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// put writes b, the encoded locations of p.
func (s *scratch) put(p *page, b []byte) error {
	f, err := s.room(p)
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(b, p.at); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", s.name, err), s.release(p))
	}
	return nil
}

// room allocates space for p, and returns the file, which it opens if necessary.
func (s *scratch) room(p *page) (machine.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.f == nil {
		f, err := s.fs.Open(s.name)
		if err != nil {
			return nil, fmt.Errorf("make %s: %w", s.name, err)
		}
		if err := s.fs.Remove(s.name); err != nil {
			return nil, errors.Join(fmt.Errorf("unlink %s: %w", s.name, err), f.Close())
		}
		s.f = f
	}
	s.used++
	n := blocks(p)
	if n <= len(s.free) && len(s.free[n-1]) > 0 {
		list := s.free[n-1]
		s.free[n-1], p.at = list[:len(list)-1], list[len(list)-1]
		return s.f, nil
	}
	p.at = s.end
	s.end += int64(n) * blockSize
	return s.f, nil
}

func blocks(p *page) int { return (p.size + blockSize - 1) / blockSize }

var errNoScratch = errors.New("store: the scratch file is closed")

// get reads the encoded locations of p. If p is released meanwhile, the result may be garbage.
func (s *scratch) get(p *page) ([]byte, error) {
	s.mu.Lock()
	f := s.f
	s.mu.Unlock()
	if f == nil {
		return nil, errNoScratch
	}
	b := make([]byte, p.size)
	if n, err := f.ReadAt(b, p.at); n < len(b) {
		return nil, fmt.Errorf("read %s: %w", s.name, err)
	}
	return b, nil
}

// release frees the space of pages.
func (s *scratch) release(pages ...*page) error {
	s.mu.Lock()
	for _, p := range pages {
		n := blocks(p)
		for len(s.free) < n {
			s.free = append(s.free, nil)
		}
		s.free[n-1] = append(s.free[n-1], p.at)
	}
	s.used -= len(pages)
	empty := s.used == 0
	s.mu.Unlock()
	if empty {
		return s.close()
	}
	return nil
}

// close closes the file if it is empty.
func (s *scratch) close() error {
	s.mu.Lock()
	f := s.f
	if s.used > 0 || f == nil {
		s.mu.Unlock()
		return nil
	}
	s.f, s.end, s.free = nil, 0, nil
	s.mu.Unlock()
	return f.Close()
}
