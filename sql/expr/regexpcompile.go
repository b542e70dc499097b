package expr

import (
	"regexp"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/internal/regex"
)

// The compiled expressions that are kept are bounded in number and in bytes.
const (
	regexpCacheSize  = 256
	regexpCacheBytes = 16 << 20
)

// matcher is a regex.Regexp or a regex.Released.
type matcher interface {
	Groups() int
	Bytes() int
	Match(text string, check func() error) (bool, error)
	Each(text string, start int, groups bool, check func() error, yield func(match []int) bool) error
}

type regexpKey struct {
	pattern, flags string
	released       bool
}

var regexps struct {
	sync.RWMutex
	m     map[regexpKey]matcher
	bytes int
}

// goSyntax finds the forms that PostgreSQL refuses and earlier releases accepted: flags in a group, named groups, [\w-.] and large bounds.
var goSyntax = regexp.MustCompile(`\(\?[imsU-]+[:)]|\(\?P<\w|\\[wdsWDS]-[^\]]|[{,](25[6-9]|2[6-9]\d|[3-9]\d\d|1000)[,}]`)

// compileRegexp compiles a pattern, with a cache. The definitions of earlier releases (ctx.released) get the matcher of those releases. So
// does a pattern that only those releases accept, which a stored text may have: RefusingGoSyntax keeps it out of new SQL.
func compileRegexp(ctx *Ctx, pattern, flags string) (_ matcher, err error) {
	regexps.RLock()
	re := regexps.m[regexpKey{pattern, flags, ctx.released()}]
	regexps.RUnlock()
	if re != nil {
		return re, nil
	}
	if ctx.released() {
		re, err = regex.CompileReleased(pattern, flags)
	} else if re, err = regex.Compile(pattern, flags); err != nil && goSyntax.MatchString(pattern) {
		if earlier, refused := regex.CompileReleased(pattern, flags); refused == nil {
			re, err = earlier, nil
		}
	}
	if err != nil {
		return nil, err
	}
	regexps.Lock()
	defer regexps.Unlock()
	if regexps.m == nil || len(regexps.m) >= regexpCacheSize || regexps.bytes > regexpCacheBytes {
		regexps.m, regexps.bytes = map[regexpKey]matcher{}, 0
	}
	regexps.m[regexpKey{strings.Clone(pattern), strings.Clone(flags), ctx.released()}] = re
	regexps.bytes += re.Bytes() + len(pattern) + len(flags)
	return re, nil
}
