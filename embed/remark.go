package embed

// This file has the one form in which settings are judged. A check returns remarks, and neither logs nor stops
// anything. The severity of a remark decides what happens. The checks run at four moments:
//
//	in Load                       adjust.go and unknown.go, which concern only settings that people type
//	in Load and Validate          validate.go
//	when the log is open          warnings.go and ignored.go
//	when the archive is open      mistakes.go and unused.go

import (
	"errors"
	"fmt"

	"go.uber.org/zap"
)

// severity says what follows from a remark.
type severity int

const (
	// An information is logged at the level info.
	information severity = iota
	// A warning is logged at the level warn.
	warning
	// A mistake stops only a member that would bootstrap an empty cluster. Other members log and report it, because an
	// upgrade must not stop a member that has served.
	mistake
	// A refusal is the error of Load, Validate and Start. Later checks do not run, so they can rely on the earlier ones.
	refusal
)

// remark is a judgment about a setting.
type remark struct {
	// setting is a flag with its dashes, or else the name of a variable, of a key in the file or of a field of Config.
	setting  string
	severity severity
	// text is the whole message. Many texts are etcd's, so it need not begin with the setting.
	text   string
	fields []zap.Field // details for the log
	cause  error       // may be nil
}

// Error returns the text.
func (r *remark) Error() string { return r.text }

// Unwrap returns the cause.
func (r *remark) Unwrap() error { return r.cause }

// remarks is the result of a check. It is nil if the check has nothing to say.
type remarks []*remark

// inform returns an information.
func inform(setting, text string, fields ...zap.Field) remarks {
	return remarks{{
		setting:  setting,
		severity: information,
		text:     text,
		fields:   fields,
	}}
}

// warn returns a warning.
func warn(setting, text string, fields ...zap.Field) remarks {
	return remarks{{
		setting:  setting,
		severity: warning,
		text:     text,
		fields:   fields,
	}}
}

// mistaken returns a mistake. It formats the text like fmt.Errorf.
func mistaken(setting, format string, args ...any) remarks {
	return fromError(setting, mistake, fmt.Errorf(format, args...))
}

// refuse returns a refusal. It formats the text like fmt.Errorf.
func refuse(setting, format string, args ...any) remarks {
	return fromError(setting, refusal, fmt.Errorf(format, args...))
}

func fromError(setting string, s severity, err error) remarks {
	return remarks{{
		setting:  setting,
		severity: s,
		text:     err.Error(),
		cause:    errors.Unwrap(err),
	}}
}

// add appends the result of a check.
func (rs *remarks) add(more remarks) { *rs = append(*rs, more...) }

// run adds the results of some checks, up to the first one that refuses.
func (rs *remarks) run(checks ...func() remarks) {
	for _, check := range checks {
		rs.add(check())
		if rs.err() != nil {
			return
		}
	}
}

// err returns the first refusal, or nil.
func (rs remarks) err() error {
	for _, r := range rs {
		if r.severity == refusal {
			return r
		}
	}
	return nil
}

// mistakes returns the value for server.Config.Mistakes.
func (rs remarks) mistakes() (all []error) {
	for _, r := range rs {
		if r.severity == mistake {
			all = append(all, r)
		}
	}
	return all
}

// notes returns the entries for the log.
func (rs remarks) notes() (all []Note) {
	for _, r := range rs {
		switch r.severity {
		case information:
			all = append(all, Note{zap.InfoLevel, r.text, r.fields})
		case warning:
			all = append(all, Note{zap.WarnLevel, r.text, r.fields})
		}
	}
	return all
}
