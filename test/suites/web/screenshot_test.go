package web_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"redoubt/test/nodetest"
)

var screenshots = flag.String("screenshots", "", "directory for the documentation's screenshots; see make screenshots")

const (
	// screenshotMax limits the size of a picture in the repository and in the documentation.
	screenshotMax = 150_000 // bytes
	// clientsPerNode is the number of clients of each node at the end. One more starts whenever the curves have grown
	// by pointsPerStep points.
	clientsPerNode = 4
	pointsPerStep  = 14
)

// TestScreenshots takes the documentation's screenshots of three nodes under load.
func TestScreenshots(t *testing.T) {
	if *screenshots == "" {
		t.Skip("-screenshots names no directory")
	}
	members := startCluster(t, 3)
	b := openBrowser(t)
	b.do(chromedp.EmulateViewport(1280, 800), chromedp.Navigate("http://"+members[0].web+"/"))
	b.await("a healthy cluster", state+` === "Healthy"`)
	l := startLoad(t)
	for step := range clientsPerNode {
		for _, m := range members {
			l.add(m.Addr)
		}
		b.await("longer curves",
			fmt.Sprintf(`document.querySelector(".curve")?.getAttribute("d").split("L").length >= %d`,
				(step+1)*pointsPerStep))
	}
	for _, scheme := range []string{"light", "dark"} {
		b.prefer(scheme)
		png := b.run(chromedp.CaptureScreenshot())
		if len(png) >= screenshotMax {
			t.Errorf("%s: the picture has %d bytes, the limit is %d", scheme, len(png), screenshotMax)
		}
		if err := os.WriteFile(filepath.Join(*screenshots, "status-"+scheme+".png"), png, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	l.end()
	b.clean(members[0].web)
}

// load is a group of clients that each send one call after another.
type load struct {
	t       *testing.T
	stop    chan struct{}
	clients sync.WaitGroup
	count   int
}

func startLoad(t *testing.T) *load {
	l := &load{t: t, stop: make(chan struct{})}
	t.Cleanup(l.end)
	return l
}

func (l *load) end() {
	select {
	case <-l.stop:
	default:
		close(l.stop)
	}
	l.clients.Wait()
}

// add starts another client of a node.
func (l *load) add(addr string) {
	l.t.Helper()
	conn, err := nodetest.Dial(addr)
	if err != nil {
		l.t.Fatal(err)
	}
	l.count++
	first := l.count
	l.clients.Add(1)
	go func() {
		defer l.clients.Done()
		defer conn.Close()
		for i := first * 1_000_000; ; i++ {
			select {
			case <-l.stop:
				return
			default:
			}
			_ = conn.SetDeadline(time.Now().Add(nodetest.Patience))
			if err := makeCalls(conn, i); err != nil {
				l.t.Error(err)
				return
			}
		}
	}()
}

// makeCalls sends the calls of a typical web page and reads their replies, each of one or two lines.
func makeCalls(conn *nodetest.Conn, i int) error {
	user := i % 5000
	for _, call := range []string{
		fmt.Sprintf("SET session:%d %s EX 3600", user, strings.Repeat("s", 100+i%400)),
		fmt.Sprintf("GET session:%d", user),
		fmt.Sprintf("HSET user:%d visits %d", user, i),
		fmt.Sprintf("ZINCRBY pages 1 /page/%d", i%200),
		"INCR visits",
	} {
		if _, err := fmt.Fprintf(conn, "%s\r\n", call); err != nil {
			return err
		}
		reply, err := conn.Line()
		if err == nil && reply[0] == '$' && reply[1] != '-' {
			_, err = conn.Line()
		}
		if err != nil {
			return err
		}
		if reply[0] == '-' {
			return fmt.Errorf("%s: %q", call, reply)
		}
	}
	return nil
}
