package advice

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
)

// declaredKinds returns the values of all constants of type Kind in the source of this package.
func declaredKinds(t *testing.T) (kinds []Kind) {
	t.Helper()
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || spec.Type == nil || types.ExprString(spec.Type) != "Kind" {
				continue
			}
			for _, value := range spec.Values {
				code, err := strconv.Unquote(types.ExprString(value))
				if err != nil {
					t.Fatalf("%s: the value of %s is no literal", path, spec.Names[0])
				}
				kinds = append(kinds, Kind(code))
			}
		}
	}
	return kinds
}

func TestEachKindHasAdvice(t *testing.T) {
	kinds := declaredKinds(t)
	for i, kind := range kinds {
		if Line(kind, "", Values{}) == "" && len(Steps(kind, Values{})) == 0 {
			t.Errorf("kind %q has no advice: add a row for it", kind)
		}
		if slices.Contains(kinds[:i], kind) {
			t.Errorf("two kinds have the value %q", kind)
		}
	}
	if rows := len(table()); rows != len(kinds) {
		t.Errorf("the table has %d rows for %d kinds: each kind is a constant of type Kind, and has one row", rows, len(kinds))
	}
}

func TestUnknownKindHasNoAdvice(t *testing.T) {
	const later = "of-a-later-release"
	if line, steps := Line(later, "reason", Values{}), Steps(later, Values{}); line != "reason" || steps != nil {
		t.Errorf("got %q and %v", line, steps)
	}
}

func TestWrappedError(t *testing.T) {
	err := fmt.Errorf("start: %w", Errorf(LogIncomplete, "entry %d: %w", 7, fs.ErrNotExist))
	const want = "start: entry 7: file does not exist; remove this member and add it again with an empty data directory"
	if err.Error() != want || KindOf(err) != LogIncomplete || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got kind %q for %v", KindOf(err), err)
	}
	if kind := KindOf(fs.ErrNotExist); kind != "" {
		t.Errorf("another error has kind %q", kind)
	}
}

func TestWithoutRemedy(t *testing.T) {
	choices := &Error{RestorePointNeeded, errors.New("two states"), Values{Choices: "choose a or b"}}
	tooShort := &Error{WALTooShort, errors.New("short"), Values{File: "db"}}
	for want, err := range map[string]error{
		"no kind; so this stays":               errors.New("no kind; so this stays"),
		"open /a;b: bad (twice)":               fmt.Errorf("open /a;b: %w (twice)", Errorf(DataDamaged, "bad")),
		"first\nsecond":                        errors.Join(Errorf(WALDamaged, "first"), Errorf(DataTooOld, "second")),
		"two states":                           &Error{TimelinesDiverged, choices, Values{Command: "coordd"}},
		"short; check the mounts and the disk": tooShort,
	} {
		if got := WithoutRemedy(err); got.Error() != want || !errors.Is(got, err) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestHasFindsEachKind(t *testing.T) {
	err := fmt.Errorf("%w, and %w", Errorf(WALDamaged, "first"), Errorf(DataDamaged, "%w", Errorf(SurveyFails, "second")))
	if !Has(err, WALDamaged) || !Has(err, DataDamaged) || !Has(err, SurveyFails) || Has(err, DataTooOld) || Has(nil, "") {
		t.Errorf("wrong kinds in %v", err)
	}
}
