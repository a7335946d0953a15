package twinledger

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// The ledger stores only ASCII names. Clients escape all others, as docs/formats says under "Own
// names". Every call of this package escapes its arguments, except for a Raw operation.

// EscapeTwinID returns the id of the twin with this name: "AHU 1/2" is "AHU_.201_.2F2".
// An id is its own escape.
func EscapeTwinID(name string) (string, error) { return twinGrammar.escape(name, false) }

// TwinName returns the name that an id stands for.
func TwinName(id string) string { return twinGrammar.name(id) }

// EscapeRelationship returns the ledger's form of a relationship's name.
func EscapeRelationship(name string) (string, error) { return relationshipGrammar.escape(name, false) }

// RelationshipName undoes EscapeRelationship.
func RelationshipName(escaped string) string { return relationshipGrammar.name(escaped) }

// EscapePath returns the ledger's form of the name of a property, a series or a command. A slash
// separates segments, except in brackets ("Flow [l/s]"), between spaces, and as `\/`.
func EscapePath(name string) (string, error) {
	if segmentGrammar.isLegal(name) {
		return name, nil
	}
	if flaw := flawOf(name, false); flaw != "" {
		return "", errorf(ErrBadPath, "%+.40q %s", name, flaw)
	}
	var segments []string
	for rest, more := name, true; more; {
		typed := typedSegment.FindString(rest)
		if typed == "" {
			return "", errorf(ErrBadPath, "%+.40q has an empty part beside a slash", name)
		}
		segment, err := segmentGrammar.escape(strings.ReplaceAll(typed, `\/`, "/"), false)
		if err != nil {
			return "", err
		}
		segments = append(segments, segment)
		rest, more = strings.CutPrefix(rest[len(typed):], "/")
	}
	return strings.Join(segments, "/"), nil
}

// PathName undoes EscapePath.
func PathName(path string) string {
	if !strings.Contains(path, segmentGrammar.marker) {
		return path
	}
	firstThatGives := func(escaped string, names ...string) string {
		for _, name := range names {
			if again, _ := EscapePath(name); again == escaped {
				return name
			}
		}
		return escaped
	}
	segments := strings.Split(path, "/")
	for i, segment := range segments {
		name := segmentGrammar.name(segment)
		segments[i] = firstThatGives(segment, name, strings.ReplaceAll(name, "/", `\/`))
	}
	return firstThatGives(path, strings.Join(segments, "/"))
}

// escapePrefix returns how the ids begin whose names begin with prefix.
func escapePrefix(prefix string) (string, error) {
	if strings.Contains(prefix, "*") {
		return "", errorf(ErrBadTwinID, "no id begins with %+.40q; a prefix has no wildcards", prefix)
	} else if prefix == "" {
		return "", nil
	}
	return twinGrammar.escape(prefix, true)
}

type grammar struct {
	code      Code
	isLegal   func(string) bool
	mayLead   func(rune) bool // nil if a name may begin with any character that it may contain
	signs     string          // what it allows besides letters and digits
	marker    string
	lengthMax int
}

var (
	twinGrammar    = grammar{ErrBadTwinID, whole(`[A-Za-z0-9][\w.:-]{0,127}`), isAlphanumeric, "._:-", "_.", 128}
	segmentGrammar = grammar{ErrBadPath, whole(`[\w.-]{1,64}`), nil, "_.-", "_.", 64}

	relationshipGrammar = grammar{
		ErrBadRelationship, whole(`[A-Za-z]\w{0,63}(\.[A-Za-z]\w{0,63})?`), unicode.IsLetter, "_", "__", 64,
	}

	typedSegment = regexp.MustCompile(`^(?:\([^()]*\)|\[[^\[\]]*\]| / |\\/|[^/])*`)
	escapeTail   = regexp.MustCompile(`^(?:([0-9A-F]{2})|u([0-9A-F]{4}(?:[0-9A-F]{4}|[g-v]{2})*)_)`)
	// Fillers and variation selectors count as printable, although they show nothing.
	invisible = regexp.MustCompile(`[\x{34f}\x{115f}\x{1160}\x{17b4}\x{17b5}\x{180b}-\x{180f}\x{2800}\x{3164}` +
		`\x{fe00}-\x{fe0f}\x{ffa0}\x{e0100}-\x{e01ef}]`)
)

func whole(pattern string) func(string) bool {
	return regexp.MustCompile("^(?:" + pattern + ")$").MatchString
}

func isAlphanumeric(r rune) bool {
	return r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r))
}

func (g grammar) allows(r rune) bool { return isAlphanumeric(r) || strings.ContainsRune(g.signs, r) }

func (g grammar) escape(name string, isPrefix bool) (string, error) {
	if g.isLegal(name) {
		return name, nil
	}
	if flaw := flawOf(name, isPrefix); flaw != "" {
		return "", errorf(g.code, "%+.40q %s", name, flaw)
	}
	composed := norm.NFC.String(name)
	if g.isLegal(composed) {
		return composed, nil
	} else if strings.Contains(composed, norm.GraphemeJoiner) { // Go inserts it, and other clients do not
		return "", errorf(g.code, "%+.40q has more than 30 combining marks in a row", name)
	}
	runes := []rune(composed)
	text := g.encode(runes)
	if g.mayLead != nil && strings.HasPrefix(text, g.marker) {
		text = "x" + text
	}
	if isPrefix && runes[len(runes)-1] > 0xFF {
		text = text[:len(text)-1] // the run may go on
	}
	if len(text) > g.lengthMax {
		return "", errorf(g.code, "%+.40q has %d characters escaped, at most %d", name, len(text), g.lengthMax)
	}
	return text, nil
}

func (g grammar) encode(name []rune) string {
	var text []byte
	for i := 0; i < len(name); i++ {
		r := name[i]
		badStart := i == 0 && (g.mayLead != nil && !g.mayLead(r) || r == 'x' && len(name) > 1 && !g.allows(name[1]))
		switch {
		case r > 0xFF:
			start := i
			for i+1 < len(name) && name[i+1] > 0xFF {
				i++
			}
			text = append(text, g.marker+"u"...)
			units := utf16.Encode(name[start : i+1])
			for j, unit := range units {
				if j > 0 && unit>>8 == units[j-1]>>8 {
					text = append(text, 'g'+byte(unit>>4&15), 'g'+byte(unit&15))
				} else {
					text = fmt.Appendf(text, "%04X", unit)
				}
			}
			text = append(text, '_')
		case !g.allows(r) || badStart || i > 0 && name[i-1] == '_' && r == rune(g.marker[1]):
			text = fmt.Appendf(text, "%s%02X", g.marker, r)
		default:
			text = append(text, byte(r))
		}
	}
	return string(text)
}

// name returns the name whose escape is exactly this text, or else the text.
func (g grammar) name(text string) string {
	if !strings.Contains(text, g.marker) || !g.isLegal(text) {
		return text
	}
	var units []uint16
	for i := 0; i < len(text); i++ {
		tail, isMarked := strings.CutPrefix(text[i:], g.marker)
		match := escapeTail.FindStringSubmatch(tail)
		if !isMarked || match == nil {
			units = append(units, uint16(text[i]))
			continue
		}
		if i == 1 && text[0] == 'x' && g.mayLead != nil {
			units = nil
		}
		for digits := match[1] + match[2]; digits != ""; {
			if size := min(4, len(digits)); digits[0] < 'g' {
				unit, _ := strconv.ParseUint(digits[:size], 16, 16)
				units, digits = append(units, uint16(unit)), digits[size:]
			} else {
				low := uint16(digits[0]-'g')<<4 | uint16(digits[1]-'g')
				units, digits = append(units, units[len(units)-1]&0xFF00|low), digits[2:]
			}
		}
		i += len(g.marker) + len(match[0]) - 1
	}
	name := string(utf16.Decode(units))
	if again, _ := g.escape(name, false); again == text {
		return name
	}
	return text
}

// flawOf returns why a text cannot be a name, or nothing.
func flawOf(name string, isPrefix bool) string {
	switch {
	case name == "":
		return "is empty"
	case utf8.RuneCountInString(name) > 4096:
		return "is too long"
	case !utf8.ValidString(name):
		return "is not UTF-8"
	case strings.TrimLeftFunc(name, unicode.IsSpace) != name, !isPrefix && strings.TrimSpace(name) != name:
		return "begins or ends with white space"
	case invisible.MatchString(name):
		return fmt.Sprintf("has the invisible character %U", []rune(invisible.FindString(name))[0])
	}
	for _, r := range name {
		if !unicode.IsGraphic(r) && r != '\u200c' && r != '\u200d' { // the joiners are part of some spellings
			return fmt.Sprintf("has the unprintable character %U", r)
		}
	}
	return ""
}
