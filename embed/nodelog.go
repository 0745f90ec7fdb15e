package embed

// This file chooses between Config.Logger and Config.Log.

import (
	"os"
	"reflect"
	"slices"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/coordd/coordd/internal/base/workdir"
)

// openLog returns the logger of a node, and the function that closes it. Relative paths begin in dir.
//
// If a file cannot be opened, the log goes to the standard error. Releases up to 0.7.0 ignored Config.Log, so a program
// with a wrong path must still start.
func (c *Config) openLog(dir workdir.Dir) (*zap.Logger, func() error) {
	if c.Logger != nil {
		return c.Logger, func() error { return nil }
	}
	lg, closeLog, err := NewLogger(c.Log.forNode(dir), os.Stdout, os.Stderr)
	if err != nil {
		// The default options are valid, and name no file.
		lg, closeLog, _ = NewLogger(NewConfig().Log.forNode(dir), os.Stdout, os.Stderr)
		lg.Warn("cannot open the log of Config.Log; writing warnings and errors to the standard error", zap.Error(err))
	}
	return lg.Named("coordd"), closeLog
}

// presetLevel and presetFormat are the values that NewConfig sets. Programs read them to build their own loggers, so
// they cannot be empty. Each has its own memory, by which isChosen tells it from the same text in an assignment.
var (
	presetLevel  = strings.Clone("info")
	presetFormat = strings.Clone("json")
)

// isChosen reports whether a program, a flag or a file has replaced preset by value, which may have the same text.
func isChosen(value, preset string) bool {
	return value != "" && reflect.ValueOf(value).Pointer() != reflect.ValueOf(preset).Pointer()
}

// forNode returns the options with the defaults of a node, and with absolute paths.
func (o LogOptions) forNode(dir workdir.Dir) LogOptions {
	if !isChosen(o.Level, presetLevel) {
		o.Level = "warn"
	}
	if !isChosen(o.Format, presetFormat) {
		o.Format = "console"
	}
	o.Outputs = slices.Clone(o.Outputs)
	for i, name := range o.Outputs {
		if !isStream(name) {
			o.Outputs[i] = dir.Abs(strings.TrimPrefix(name, "file://"))
		}
	}
	return o
}

// optionsCore marks the loggers of NewLogger.
type optionsCore struct{ zapcore.Core }

// With implements zapcore.Core.
func (c optionsCore) With(fields []zapcore.Field) zapcore.Core {
	return optionsCore{c.Core.With(fields)}
}

// hasForeignLogger reports whether Config.Logger is set, and does not come from NewLogger.
func (c *Config) hasForeignLogger() bool {
	if c.Logger == nil {
		return false
	}
	_, fromOptions := c.Logger.Core().(optionsCore)
	return !fromOptions
}
