package twinledger

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrCancelled says that the call's context has ended. It is this client's own code, which no node sends.
const ErrCancelled Code = "CANCELLED"

// Error is a refusal or a failure. errors.Is compares its code, as in errors.Is(err, ErrTwinNotFound).
//
// After a write, every code but ErrOutcomeUnknown means that the write had no effect.
type Error struct {
	Code       Code
	Detail     string            // the particulars, for a person
	Fields     map[string]string // the particulars of a node's error, for a program; see docs/errors.md
	RetryAfter time.Duration     // how long the node asks to wait; 0 if it does not say
	// Receipt is set if the ledger rejected a transaction. Its height is 0 if it reached no block.
	Receipt *Receipt
	// Transaction is set with ErrOutcomeUnknown. It may still take effect, so do not repeat the call,
	// which would sign a new one. Pass it to Ledger.Send.
	Transaction *Transaction

	cause        error
	next         string // instead of the code's next step
	verdict      verdict
	final        bool    // asking another node cannot change it
	messagesRead *uint64 // how many messages of a stream the node had read, if it says so
}

// A verdict says what a failure proves about the request.
type verdict int

const (
	undecided   verdict = iota // the node may have accepted it
	unreached                  // the node never saw it
	refused                    // the node did not accept it
	unconfirmed                // too few nodes refused it, and the others were busy
	noEffect                   // the transaction has no effect and never will, whoever has it
)

func (c Code) Error() string { return string(c) }

func (e *Error) Error() string { return e.summary() + ". Next: " + e.NextStep() }

// NextStep returns advice for a person.
func (e *Error) NextStep() string { return cmp.Or(e.next, entries[e.Code].nextStep) }

// Is reports whether target is the error's code.
func (e *Error) Is(target error) bool { return target == error(e.Code) }

// Unwrap returns the error of the context, the file or the signer that caused it, if any.
func (e *Error) Unwrap() error { return e.cause }

func (e *Error) summary() string {
	return strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", string(e.Code), entries[e.Code].sentence, e.Detail), ": ")
}

// with returns a copy with another verdict. Concurrent calls share errors, so none is ever changed.
func (e *Error) with(v verdict) *Error {
	changed := *e
	changed.verdict = v
	return &changed
}

func (e *Error) notAccepted() bool { return e.verdict == refused || e.verdict == unreached }

// noAnswer reports whether the node gave no answer at all.
func (e *Error) noAnswer() bool {
	return e.verdict == unreached || e.Code == ErrConnectionLost || e.Code == ErrOutcomeUnknown
}

// refusedForNow reports whether this node or another may accept the request later.
func (e *Error) refusedForNow() bool {
	switch e.Code {
	case ErrPoolFull, ErrNoLeader, ErrStopping, ErrDraining, ErrTimeUncertain, ErrOverloaded, ErrRequestTimeout,
		ErrRateLimited, ErrDiskLow, ErrHeightNotReached, ErrNotCertified:
		return true
	}
	return false
}

var entries = func() map[Code]catalogueEntry {
	byCode := make(map[Code]catalogueEntry, len(catalogue))
	for _, entry := range catalogue {
		byCode[entry.code] = entry
	}
	byCode[ErrCancelled] = catalogueEntry{sentence: "The call was cancelled", nextStep: "Call again if you need to."}
	return byCode
}()

func errorf(code Code, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: code, Detail: err.Error(), cause: errors.Unwrap(err)}
}

// about names the argument that an error of this package is about.
func about(subject string, err error) error {
	failure := asError(err)
	return errorf(failure.Code, "%s: %s", subject, failure.Detail)
}

func asError(err error) *Error {
	if failure, ok := err.(*Error); ok {
		return failure
	}
	return errorf(ErrConnectionLost, "%w", err)
}

// nodeError converts an error that a node itself has sent.
func nodeError(code Code, message string, retryAfter time.Duration, fields map[string]string) *Error {
	failure := &Error{Code: code, RetryAfter: min(max(retryAfter, 0), 5*time.Second), verdict: refused}
	entry, known := entries[code]
	if !known || code == ErrCancelled {
		failure.Code, message = ErrInternal, fmt.Sprintf("unknown code %s: %s", string(code), message)
	}
	message = strings.TrimPrefix(strings.TrimPrefix(message, entry.sentence), ": ")
	failure.Detail = printable(strings.TrimSuffix(message, "."))
	failure.Fields = fieldsOf(fields)
	if failure.Code == ErrInternal || failure.noAnswer() {
		failure.verdict = undecided
	}
	return failure
}

var fieldName = regexp.MustCompile(`^[a-z][a-z0-9_]{0,31}$`)

// fieldsOf bounds the number and the size of a node's fields.
func fieldsOf(sent map[string]string) map[string]string {
	fields := map[string]string{}
	for name, value := range sent {
		if len(fields) < 16 && fieldName.MatchString(name) && len([]rune(value)) <= 512 {
			fields[name] = printable(value)
		}
	}
	return fields
}

// rpcError converts the error of a gRPC call, so that no caller ever sees one.
func rpcError(err error, n *node) *Error {
	s := status.Convert(err)
	var info *errdetails.ErrorInfo
	var retryAfter time.Duration
	for _, detail := range s.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			info = detail
		case *errdetails.RetryInfo:
			retryAfter = detail.GetRetryDelay().AsDuration()
		}
	}
	if info.GetDomain() == "twinledger" {
		fields := map[string]string{}
		for key, value := range info.Metadata {
			if name, ok := strings.CutPrefix(key, "field_"); ok {
				fields[name] = value
			}
		}
		failure := nodeError(Code(info.Reason), s.Message(), retryAfter, fields)
		if read, err := strconv.ParseUint(info.Metadata["messages_read"], 10, 64); err == nil {
			failure.messagesRead = &read
		}
		return failure
	}
	code := ErrBadRequest // not one of our nodes, or not this version of the service
	switch s.Code() {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal, codes.Unknown:
		code = ErrConnectionLost
	case codes.ResourceExhausted:
		if code = ErrOverloaded; strings.Contains(s.Message(), "larger than max") {
			code = ErrTooLarge
		}
	}
	return errorf(code, "%s: %s", n, printable(cmp.Or(s.Message(), s.Code().String())))
}

// printable returns a node's words on one line that cannot control a terminal.
func printable(text string) string {
	return fmt.Sprintf("%.2000s", strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, text))
}

// Must returns value, or panics if err is not nil. It is meant for examples and scripts.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
