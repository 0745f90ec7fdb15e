package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/coordd/coordd/tests/cluster"
)

// pageLimit is the longest time that a page may take to show something, on a busy machine.
const pageLimit = 90 * time.Second

// tab is a tab of Chromium. Its methods wait until they can do their work, and fail the test after pageLimit.
type tab struct {
	t   testing.TB
	ctx context.Context
	// tolerant is set if errors in the page are expected.
	tolerant atomic.Bool
}

// startChromium starts a browser that ends with the test. Without Chromium, it skips the test. For the browser, all
// names below .test stand for 127.0.0.1, and all certificates are valid.
func startChromium(t testing.TB) context.Context {
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program(t, "chromium", "chromium")), chromedp.StartTimeout(limit), chromedp.WindowSize(1360, 900), chromedp.DisableGPU,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("disable-back-forward-cache", true), // the requests of an earlier page would continue
		chromedp.Flag("host-resolver-rules", "MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"),
		chromedp.Flag("ignore-certificate-errors", true),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), // Chromium does not start as root with its sandbox
	)
	allocator, release := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(release)
	browser, stop := chromedp.NewContext(allocator)
	t.Cleanup(stop)
	if err := chromedp.Do(browser); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	return browser
}

// newTab opens an address in a window of its own, which is always visible. An exception in the page, or a
// violation of its content security policy, fails the test.
func newTab(t testing.TB, browser context.Context, address string) *tab {
	t.Helper()
	ctx, closeTab := chromedp.NewContext(browser, chromedp.WithNewWindow(true))
	b := &tab{t: t, ctx: ctx}
	messages := chromedp.Console(ctx)
	var reader sync.WaitGroup
	reader.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			if !b.tolerant.Load() && (m.IsException() || m.Source == "security" || m.Type == "error" && m.Source != "network") {
				t.Errorf("the page reports: %s (%s:%d)", m.Text, m.URL, m.Line+1)
			}
		}
	})
	t.Cleanup(func() {
		closeTab()
		reader.Wait()
	})
	b.do(chromedp.EmulateViewport(1360, 860), chromedp.Navigate(address))
	return b
}

// visit goes to an address.
func (b *tab) visit(address string) {
	b.t.Helper()
	b.do(chromedp.Navigate(address))
}

func (b *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, pageLimit)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		b.t.Fatal(err)
	}
}

// functions are available to the expressions of until. find returns the first visible element of a selector
// that contains a text. A modal dialog hides everything else.
const functions = `
	const scope = () => [...document.querySelectorAll("dialog[open]")].at(-1) ?? document;
	const all = (selector) => [...scope().querySelectorAll(selector)].filter((e) => e.checkVisibility());
	const find = (selector, text) => all(selector).find((e) => e.textContent.includes(text));`

// until waits until an expression is true. Each %s in it stands for an argument in JSON.
func (b *tab) until(expression string, args ...any) {
	b.t.Helper()
	for i, arg := range args {
		args[i], _ = json.Marshal(arg) // only texts and numbers
	}
	expression = fmt.Sprintf(expression, args...)
	ctx, cancel := context.WithTimeout(b.ctx, pageLimit)
	defer cancel()
	err := cluster.Poll(ctx, pageLimit, func() error {
		ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("{"+functions+"Boolean(("+expression+"))}"))
		if err == nil && !ok {
			return fmt.Errorf("false: %s", expression)
		}
		return err
	})
	if err != nil {
		ctx, cancel := context.WithTimeout(b.ctx, 10*time.Second)
		defer cancel()
		text, _ := chromedp.Run(ctx, chromedp.Evaluate[string]("location.hash + '\\n' + document.body.innerText.slice(0, 3000)"))
		b.t.Fatalf("waiting for %s: %v\nThe page shows:\n%s", expression, err, text)
	}
}

// see waits until elements of a selector contain the texts.
func (b *tab) see(selector string, texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.until("find(%s, %s)", selector, text)
	}
}

// lack waits until no element of a selector contains a text.
func (b *tab) lack(selector, text string) {
	b.t.Helper()
	b.until("!find(%s, %s)", selector, text)
}

// count waits until a selector has n elements.
func (b *tab) count(selector string, n int) {
	b.t.Helper()
	b.until("all(%s).length === %s", selector, n)
}

// click clicks the first element of a selector that contains a text.
func (b *tab) click(selector, text string) {
	b.t.Helper()
	b.until("(e => e && (e.click(), true))(find(%s, %s))", selector, text)
}

// clickInRow clicks the button with a text in the row of a table whose first cell is name.
func (b *tab) clickInRow(name, text string) {
	b.t.Helper()
	b.until(`(e => e && (e.click(), true))(all("tr button").find((e) => e.closest("tr").cells[0].textContent === %s && (e.ariaLabel ?? e.textContent).includes(%s)))`, name, text)
}

// mouse clicks the first element of a selector that contains a text with real events. The second click of a double
// click has the number 2.
func (b *tab) mouse(selector, text string, number int64) {
	b.t.Helper()
	b.until("(e => e && (e.scrollIntoView(), window.box = e.getBoundingClientRect()))(find(%s, %s))", selector, text)
	b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		at, err := chromedp.Run(ctx, chromedp.Evaluate[[2]float64]("[box.x + box.width/2, box.y + box.height/2]"))
		if err != nil {
			return err
		}
		event := input.DispatchMouseEventParams{X: at[0], Y: at[1], Button: "left", ClickCount: number}
		event.Type = "mousePressed"
		if _, err = chromedp.Call(ctx, input.DispatchMouseEvent, event); err != nil {
			return err
		}
		event.Type = "mouseReleased"
		_, err = chromedp.Call(ctx, input.DispatchMouseEvent, event)
		return err
	}))
}

// fill replaces the text of a field.
func (b *tab) fill(selector, text string) {
	b.t.Helper()
	b.until("(e => e && (e.focus(), e.select(), true))(find(%s, ''))", selector)
	b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, input.InsertText, input.InsertTextParams{Text: text})
		return err
	}))
}

// submit clicks a button of the open dialog, and waits until that is closed.
func (b *tab) submit(button string) {
	b.t.Helper()
	b.click("dialog footer button", button)
	b.until("scope() === document")
}

// press sends real key events.
func (b *tab) press(keys string) {
	b.t.Helper()
	b.do(chromedp.KeyEvent(keys))
}

// open goes to a page of the console, such as "keys?key=a", and waits until the page has reacted.
func (b *tab) open(page string) {
	b.t.Helper()
	b.until(`location.hash === %s || (window.moved = false, addEventListener("hashchange", () => setTimeout(() => window.moved = true), {once: true}), location.hash = %s)`, "#/"+page, "#/"+page)
	b.until("window.moved !== false")
}

func (b *tab) logIn(name, password string) {
	b.t.Helper()
	b.fill(".login [name=name]", name)
	b.fill(".login [name=password]", password)
	b.click(".login button", "Log in")
}

// theme sets the theme of the system.
func (b *tab) theme(name string) {
	b.t.Helper()
	b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: name}}
		_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
		return err
	}))
}

// screenshot saves the page in light and dark, if COORDD_TEST_SCREENSHOTS names a directory.
func (b *tab) screenshot(name string) {
	b.t.Helper()
	dir := os.Getenv("COORDD_TEST_SCREENSHOTS")
	if dir == "" {
		return
	}
	for _, theme := range []string{"dark", "light"} {
		b.theme(theme)
		image, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name+"-"+theme+".png"), image, 0o644)
		}
		if err != nil {
			b.t.Fatal(err)
		}
	}
}
