//! Decides which of the requests that are ready for one origin goes next, and how many are under way.
//!
//! Each URL has a *window* of requests under way, which grows with each reply and halves with each failure. So a URL
//! that hangs or fails keeps few places. URLs that differ only in their ids form a *route*, which has a window, too, and
//! never takes more than three quarters of the places that other routes leave. Routes take turns, and so do their URLs.

use quorate_formats::state::outbox::{Place, REQUESTS_AT_ONCE_MAX};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::RangeInclusive,
    sync::Arc,
};

const PLACES: u32 = REQUESTS_AT_ONCE_MAX as u32;
/// The sizes of each kind of window. Those of URLs and routes begin small, and that of the origin begins large.
const OF_URL: RangeInclusive<u32> = 8..=PLACES / 2;
const OF_ROUTE: RangeInclusive<u32> = 64..=PLACES;
const OF_ORIGIN: RangeInclusive<u32> = 8..=PLACES;
/// What a reply adds to the window of its URL and its route. A window that is in use quadruples in each round trip.
const GROWTH: u32 = 3;

/// What the end of an attempt says about its receiver.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Signal {
    Replied,
    Failed,
    /// The whole origin gets too many requests.
    Throttled,
    /// No attempt was made.
    Skipped,
}

struct Window {
    open: u32,
    size: u32,
    sizes: RangeInclusive<u32>,
}

impl Window {
    const fn smallest(sizes: RangeInclusive<u32>) -> Self {
        Self { open: 0, size: *sizes.start(), sizes }
    }

    const fn has_room(&self) -> bool {
        self.open < self.size
    }

    /// Ends a request, and changes the size.
    fn close(&mut self, resized: impl FnOnce(u32) -> u32) {
        self.open -= 1;
        self.size = resized(self.size).clamp(*self.sizes.start(), *self.sizes.end());
    }
}

struct Url {
    route: Arc<str>,
    window: Window,
    ready: VecDeque<Place>,
    /// Whether it waits for its turn in its route.
    is_in_line: bool,
}

struct Route {
    window: Window,
    /// Its URLs with a request that is ready.
    line: VecDeque<Arc<str>>,
}

pub(super) struct Turns {
    window: Window,
    /// The URLs and routes with requests that are ready or under way.
    urls: BTreeMap<Arc<str>, Url>,
    routes: BTreeMap<Arc<str>, Route>,
    /// The routes whose own line is not empty.
    line: VecDeque<Arc<str>>,
}

/// The path of a URL, with a star for each segment that has a digit.
fn route_of(url: &str) -> Arc<str> {
    let path = url.split(['?', '#']).next().unwrap_or_default();
    let is_id = |segment: &str| segment.contains(|letter: char| letter.is_ascii_digit());
    let segments = path.split('/').skip(3).map(|segment| if is_id(segment) { "*" } else { segment });
    segments.collect::<Vec<_>>().join("/").into()
}

impl Turns {
    pub(super) fn new() -> Self {
        Self {
            window: Window { size: PLACES, ..Window::smallest(OF_ORIGIN) },
            urls: BTreeMap::new(),
            routes: BTreeMap::new(),
            line: VecDeque::new(),
        }
    }

    /// The number of requests under way.
    pub(super) const fn open(&self) -> u32 {
        self.window.open
    }

    /// Adds a request that is ready.
    pub(super) fn push(&mut self, name: &Arc<str>, place: Place) {
        let new = || Url {
            route: route_of(name),
            window: Window::smallest(OF_URL),
            ready: VecDeque::new(),
            is_in_line: false,
        };
        self.urls.entry(Arc::clone(name)).or_insert_with(new).ready.push_back(place);
        self.line_up(name);
    }

    /// Lets a URL wait for its turn, if it has a request and room for that.
    fn line_up(&mut self, name: &Arc<str>) {
        let url = self.urls.get_mut(name).expect("it has a request");
        if url.is_in_line || url.ready.is_empty() || !url.window.has_room() {
            return;
        }
        url.is_in_line = true;
        let new = || Route { window: Window::smallest(OF_ROUTE), line: VecDeque::new() };
        let route = self.routes.entry(Arc::clone(&url.route)).or_insert_with(new);
        if route.line.is_empty() {
            self.line.push_back(Arc::clone(&url.route));
        }
        route.line.push_back(Arc::clone(name));
    }

    /// The next request with its URL, if it may begin while at most `limit` are under way.
    pub(super) fn pop(&mut self, limit: u32) -> Option<(Arc<str>, Place)> {
        let free = self.window.size.min(limit).checked_sub(self.window.open).filter(|free| *free > 0)?;
        let may_go = |route: &Route| route.window.has_room() && route.window.open < 3 * free;
        // Only routes with requests under way are passed over, and they keep their place in the line.
        let first = self.line.iter().position(|name| may_go(&self.routes[name]))?;
        let route_name = self.line.remove(first)?;
        let route = self.routes.get_mut(&route_name)?;
        let name = route.line.pop_front()?;
        if !route.line.is_empty() {
            self.line.push_back(route_name);
        }
        let url = self.urls.get_mut(&name)?;
        for window in [&mut self.window, &mut route.window, &mut url.window] {
            window.open += 1;
        }
        url.is_in_line = false;
        let place = url.ready.pop_front();
        self.line_up(&name);
        Some((name, place?))
    }

    /// Ends a request that is under way.
    pub(super) fn finish(&mut self, name: &Arc<str>, signal: Signal) {
        let url = self.urls.get_mut(name).expect("it has a request under way");
        let route_name = Arc::clone(&url.route);
        let resized = |size| match signal {
            Signal::Replied => size + GROWTH,
            Signal::Failed | Signal::Throttled => size / 2,
            Signal::Skipped => size,
        };
        url.window.close(resized);
        self.routes.get_mut(&route_name).expect("it has a request under way").window.close(resized);
        self.window.close(|size| match signal {
            Signal::Replied => size + 1,
            Signal::Failed | Signal::Skipped => size,
            Signal::Throttled => size / 2,
        });
        if url.window.open == 0 && url.ready.is_empty() {
            self.urls.remove(name);
        } else {
            self.line_up(name);
        }
        let route = &self.routes[&route_name];
        if route.window.open == 0 && route.line.is_empty() {
            self.routes.remove(&route_name);
        }
    }

    /// Forgets the requests that are ready.
    pub(super) fn clear(&mut self) {
        self.line.clear();
        self.routes.retain(|_, route| {
            route.line.clear();
            route.window.open > 0
        });
        self.urls.retain(|_, url| {
            url.ready.clear();
            url.is_in_line = false;
            url.window.open > 0
        });
    }
}
