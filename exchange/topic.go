package exchange

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// A topicMatcher routes a message to the bindings whose pattern matches one of its keys. Keys and patterns consist of
// words separated by dots. An empty word counts as a word, but an empty key has none. In a pattern '*' stands for one
// word and '#' for any number of words. Spec: 3.1.3.3.
//
// The patterns form a trie, which a key walks like a nondeterministic automaton: word by word, with the set of all
// nodes that the words so far lead to. No node is in the set twice, so the cost of a key is at most its words times the
// nodes it can reach, whatever the patterns. A search that tries one alternative after the other, as RabbitMQ's does,
// can take exponential time for patterns with many '#'.
type topicMatcher struct{ root *topicNode }

// A topicNode is the state after a common prefix of patterns.
type topicNode struct {
	here  destinations // destinations of the patterns that end here
	words hamt[*topicNode]
	star  *topicNode // the next word is '*'
	hash  *topicNode // the next word is '#'
}

func (t topicMatcher) with(list bindOps, n int64) matcher {
	for i := range list {
		l := list[i].item
		l.rest, l.more = l.Key, l.Key != ""
	}
	root := t.root.with(list, n)
	if root == nil {
		root = &topicNode{}
	}
	return topicMatcher{root}
}

// Each word after a pattern's first '#' may add a node that every further word of a key has to visit. So a vhost has a
// limit on these words, which bounds the cost of a key by the number of bindings. Ordinary patterns do not count.
const (
	freeWords    = 8       // of each pattern
	longWordsMax = 1 << 14 // beyond these, of all patterns of a Table
)

// longWords returns the words of the key of b, a binding from x, that count against longWordsMax.
func (x *Exchange) longWords(b *Binding) int {
	for word, rest, more := "", b.Key, x.kind.patterns; more; {
		word, rest, more = cutWord(rest)
		if word == "#" && more {
			return max(strings.Count(rest, ".")+1-freeWords, 0)
		}
	}
	return 0
}

// LongPattern reports whether b counts against the limit on long patterns. CheckBinding knows only the bindings that t
// has, so such bindings must be checked and added one by one.
func (t *Table) LongPattern(b *Binding) bool {
	x, ok := t.Exchange(b.Source)
	return ok && x.longWords(b) > 0
}

func (t *Table) checkPattern(x *Exchange, b *Binding) error {
	if n := x.longWords(b); n == 0 || t.longWords+n <= longWordsMax {
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed,
		"binding key has more than %d words after '#', and the vhost has reached its limit of %d such words",
		freeWords, longWordsMax)
}

// cutWord splits the first word off a key or pattern that is not empty. more reports whether more words follow.
func cutWord(s string) (word, rest string, more bool) {
	if i := strings.IndexByte(s, '.'); i >= 0 {
		return s[:i], s[i+1:], true
	}
	return s, "", false
}

// with returns a copy of n with changes for the patterns in list, whose remaining words are in bindOp.rest. It returns
// nil if nothing is left.
func (n *topicNode) with(list bindOps, delta int64) *topicNode {
	var c topicNode
	if n != nil {
		c = *n
	}
	list, here := split(list, func(l *keyed[*bindOp]) bool { return l.item.more })
	if len(here) > 0 {
		c.here = c.here.with(here, delta)
	}
	for i := range list {
		l := list[i].item
		list[i].key, l.rest, l.more = cutWord(l.rest)
	}
	if star, others := split(list, func(l *keyed[*bindOp]) bool { return l.key == "*" }); len(star) > 0 {
		c.star, list = c.star.with(star, delta), others
	}
	if hash, others := split(list, func(l *keyed[*bindOp]) bool { return l.key == "#" }); len(hash) > 0 {
		c.hash, list = c.hash.with(hash, delta), others
	}
	for i := range list {
		list[i].hash = hashOf(list[i].key)
	}
	c.words = merge(c.words, list, func(child *topicNode, _ bool, same bindOps) (*topicNode, bool) {
		child = child.with(same, delta)
		return child, child != nil
	})
	if c.here.empty() && c.words.size == 0 && c.star == nil && c.hash == nil {
		return nil
	}
	return &c
}

func (t topicMatcher) match(r *Router, _ *Exchange, m *Msg) bool {
	matched := false
	for i := range m.keys() {
		matched = r.topic.match(r, t.root, m.key(i)) || matched
	}
	return matched
}

// A TopicPattern matches routing keys as a binding of a topic exchange does, outside any Table. It belongs to one
// goroutine.
type TopicPattern struct {
	matcher matcher
	router  Router
	found   [1]*Queue
}

// NewTopicPattern compiles a binding key with the wildcards '*' and '#'.
func NewTopicPattern(pattern string) *TopicPattern {
	only := &bindOp{Binding: &Binding{Key: pattern}, to: destination{queue: &Queue{}}}
	return &TopicPattern{matcher: topicMatcher{}.with(bindOps{{item: only}}, 1)}
}

// Matches reports whether a message with the routing key would pass the binding.
func (p *TopicPattern) Matches(key string) bool {
	m := Msg{Key: key}
	p.router.begin(nil, &m, p.found[:0])
	defer p.router.end()
	return p.matcher.match(&p.router, nil, &m)
}

// A topicScratch is the set of nodes during a walk, in two parts. A node after a '#' is sticky: it stays in the set for
// the rest of the walk, because '#' matches any further word. All other nodes are in the set for one word. Only sticky
// nodes can be reached twice.
type topicScratch struct {
	now, next []*topicNode
	sticky    []*topicNode
	stickySet map[*topicNode]struct{} // the nodes in sticky, once there are many
}

// stickyFew is the length up to which topicScratch.sticky is searched linearly.
const stickyFew = 16

func (s *topicScratch) match(r *Router, root *topicNode, key string) (matched bool) {
	s.now = s.now[:0]
	s.enter(&s.now, root)
	for rest, more := key, key != ""; more && len(s.now)+len(s.sticky) > 0; {
		var word string
		word, rest, more = cutWord(rest)
		hash := hashOf(word)
		s.next = s.next[:0]
		stay := s.sticky // without the nodes that this word adds
		for _, n := range s.now {
			s.step(n, hash, word)
		}
		for _, n := range stay {
			s.step(n, hash, word)
		}
		s.now, s.next = s.next, s.now
	}
	for _, n := range s.now {
		matched = r.sendOnce(&n.here) || matched
	}
	for _, n := range s.sticky {
		matched = r.sendOnce(&n.here) || matched
	}
	s.reset()
	return matched
}

// step adds to next the nodes that word leads to from n.
func (s *topicScratch) step(n *topicNode, hash uint64, word string) {
	if n.words.size > 0 {
		if child, ok := n.words.get(hash, word); ok {
			s.enter(&s.next, child)
		}
	}
	if n.star != nil {
		s.enter(&s.next, n.star)
	}
}

// enter adds n to a set, and the nodes that a '#' after n reaches without a word.
func (s *topicScratch) enter(set *[]*topicNode, n *topicNode) {
	*set = append(*set, n)
	for h := n.hash; h != nil && !s.isSticky(h); h = h.hash {
		s.sticky = append(s.sticky, h)
		if len(s.sticky) > stickyFew {
			s.index()
		}
	}
}

func (s *topicScratch) isSticky(n *topicNode) bool {
	if len(s.sticky) > stickyFew {
		_, ok := s.stickySet[n]
		return ok
	}
	return slices.Contains(s.sticky, n)
}

// index adds the last sticky node to stickySet. The first call adds all sticky nodes.
func (s *topicScratch) index() {
	if s.stickySet == nil {
		s.stickySet = make(map[*topicNode]struct{})
	}
	if len(s.stickySet) > 0 {
		s.stickySet[s.sticky[len(s.sticky)-1]] = struct{}{}
		return
	}
	for _, n := range s.sticky {
		s.stickySet[n] = struct{}{}
	}
}

// reset drops all pointers, so that an idle Router does not keep an old Table alive, and releases sets that have grown
// large.
func (s *topicScratch) reset() {
	const usual = 256
	if cap(s.now)+cap(s.next)+cap(s.sticky) > 3*usual {
		*s = topicScratch{}
		return
	}
	clear(s.now[:cap(s.now)])
	clear(s.next[:cap(s.next)])
	clear(s.sticky)
	s.sticky = s.sticky[:0]
	if len(s.stickySet) > 0 {
		clear(s.stickySet)
	}
}
