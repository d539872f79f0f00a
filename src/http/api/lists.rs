//! Lists of a profile's titles: `continue-watching`, `history`, `watched`, and those of one series.

use std::ops::RangeInclusive;

use axum::{
    extract::{FromRequestParts, Path, Query, State, rejection::PathRejection},
    http::{HeaderMap, request::Parts},
    response::Response,
};
use playmark_core::{
    crdt::{ContentId, ProfileId, WallTime},
    playback::{
        ContinueWatchingItem, EndItem, Grouping, HistoryItem, PAGE_DEFAULT, PAGE_MAX, PageBuilder,
        PageCursor, PageItem, RowEntry, SeriesTitle, TitleFilter, TitleState, continue_watching, fields,
        series_progress,
    },
};
use playmark_util::fairness::next_slice;
use serde::{Deserialize, Serialize};

use crate::{
    api::{
        params::{ProfileParams, check_span, parse_limit, parse_series, parse_series_path},
        schemas,
        title_scan::TitleScan,
        views::{PositionView, StampView, to_text},
    },
    problems::Problem,
    server::{App, etag, openapi::params::IfNoneMatchHeader},
};

/// Maximum number of titles that a list scans, in the order of their ids: one a day for 27 years.
///
/// If a profile has more, the list says that it is partial. Exports have no such limit.
const TITLES_SCANNED_MAX: usize = 10_000;

/// Number of items to sort into a page in one slice: about 0.1 ms of work.
const SLICE_ITEMS: usize = 512;

/// The parameters of a page.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct PageQuery {
    /// Maximum number of titles on the page.
    #[param(value_type = Option<schemas::Limit>)]
    limit: Option<String>,
    /// `cursor` of the previous page.
    cursor: Option<String>,
    /// `series`: only the latest title of each series. Only for `continue-watching`.
    group: Option<String>,
    /// Only titles whose id starts with this, such as `film/`.
    prefix: Option<String>,
    /// Only titles of this series.
    #[param(value_type = Option<fields::Series>)]
    series: Option<String>,
    /// Start of the requested time. Only for `watched`.
    #[param(value_type = Option<fields::Timestamp>)]
    from_ms: Option<u64>,
    /// End of the requested time. Only for `watched`.
    #[param(value_type = Option<fields::Timestamp>)]
    to_ms: Option<u64>,
}

/// A request for a page.
pub(crate) struct PageRequest {
    headers: HeaderMap,
    profile: ProfileId,
    after: Option<PageCursor>,
    limit: usize,
    group: Option<String>,
    filter: TitleFilter,
    /// The requested time. `None` without limits.
    span: Option<RangeInclusive<u64>>,
}

/// Whether a list has scanned all titles of its profile.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Complete,
    Partial,
}

/// A page of titles.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = Page)]
struct PageView<'a, T> {
    profile: &'a str,
    titles: Vec<T>,
    cursor: Option<String>,
    /// Whether the profile has more titles than a list scans.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    /// Whether this node may lack recent writes of its peers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stale: bool,
}

/// A started title.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = ContinueWatchingItem)]
struct ContinueWatchingItemView {
    content: String,
    #[serde(flatten)]
    position: PositionView,
    resume_position_ms: u64,
    watched: bool,
    /// The finished title after which this one is offered.
    follows: Option<String>,
    dot: String,
}

/// A title of the history.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = HistoryItem)]
struct HistoryItemView {
    content: String,
    latest: StampView,
    series: Option<String>,
    /// The title that follows this one.
    next: Option<String>,
    resume_position_ms: u64,
    watched: bool,
    plays: usize,
    dismissed: bool,
    completed: bool,
    position: Option<PositionView>,
}

/// An end that the viewer has reached.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = WatchedItem)]
struct WatchedItemView {
    content: String,
    series: Option<String>,
    /// When the viewer reached the end, in milliseconds since 1970.
    ended_ms: u64,
}

/// The viewer's progress in a series.
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = SeriesProgress)]
struct SeriesView<'a> {
    profile: &'a str,
    series: &'a str,
    /// Where she goes on, as an item of continue watching. Null if she has begun no title, or has finished the last.
    #[schema(required)]
    up_next: Option<ContinueWatchingItemView>,
    /// All titles of the series that she has played, marked or dismissed, in the order of their ids.
    titles: Vec<SeriesTitleView>,
    /// Whether the profile has more titles than a list scans.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    /// Whether this node may lack recent writes of its peers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stale: bool,
}

/// The progress in an episode.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = SeriesTitle)]
struct SeriesTitleView {
    content: String,
    resume_position_ms: u64,
    duration_ms: Option<u64>,
    watched: bool,
    completed: bool,
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/continue-watching",
    tag = "resume points",
    summary = "List titles to continue watching",
    description = "The latest activity first. Titles that are played meanwhile move to the front of a new \
        list.",
    params(ProfileParams, PageQuery, IfNoneMatchHeader),
    responses(
        (status = 200, description = "A page of titles.",
            body = PageView<'_, ContinueWatchingItemView>),
    ),
)]
pub(crate) async fn list_continue_watching(
    State(app): State<App>,
    list: PageRequest,
) -> Result<Response, Problem> {
    let grouping = match list.group.as_deref() {
        None => Grouping::Titles,
        Some("series") => Grouping::Series,
        Some(_) => return Err(Problem::invalid("group", "must be `series` or absent")),
    };
    list.reject_span()?;
    let state = app.node.profile_state(&list.profile)?;
    let mut scan = TitleScan::new(&app, &list.profile, &state);
    let (entries, extent) = read_entries(&app, &mut scan).await?;
    let mut items = continue_watching(entries, grouping, &list.filter).into_iter();
    let mut page = list.start_page();
    while items.len() > 0 {
        next_slice().await;
        page.extend(items.by_ref().take(SLICE_ITEMS));
    }
    Ok(list.respond(&app, page, extent, |item| ContinueWatchingItemView::from(item)))
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/series/{*series}",
    tag = "resume points",
    summary = "Get the progress in a series",
    description = "All that a show's page needs: a check mark and a position for each episode, and where the \
        viewer goes on. A title without a series has that of the title that names it as `next`.",
    params(
        ("profile" = fields::Profile, Path, description = "The profile of the viewer."),
        ("series" = fields::Series, Path, description = "The series. Encode a slash as %2F."),
        IfNoneMatchHeader,
    ),
    responses((status = 200, description = "The progress.", body = SeriesView<'_>)),
)]
pub(crate) async fn get_series(
    State(app): State<App>,
    path: Result<Path<(String, String)>, PathRejection>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (profile, series) = parse_series_path(&app, path?)?;
    let state = app.node.profile_state(&profile)?;
    let mut scan = TitleScan::new(&app, &profile, &state);
    let (entries, extent) = read_entries(&app, &mut scan).await?;
    let progress = series_progress(entries, &series);
    next_slice().await;
    let view = SeriesView {
        profile: profile.name(),
        series: series.as_str(),
        up_next: progress.up_next.as_ref().map(Into::into),
        titles: progress.titles.into_iter().map(Into::into).collect(),
        partial: extent == Extent::Partial,
        stale: app.node.is_behind(),
    };
    Ok(etag::respond_conditionally(&headers, &view))
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/history",
    tag = "resume points",
    summary = "List the history",
    description = "All titles that the viewer played, marked or dismissed, the latest activity first.",
    params(ProfileParams, PageQuery, IfNoneMatchHeader),
    responses((status = 200, description = "A page of the history.", body = PageView<'_, HistoryItemView>)),
)]
pub(crate) async fn list_history(State(app): State<App>, list: PageRequest) -> Result<Response, Problem> {
    list.reject_group()?;
    list.reject_span()?;
    let state = app.node.profile_state(&list.profile)?;
    let mut scan = TitleScan::new(&app, &list.profile, &state);
    let mut page = list.start_page();
    let extent = visit_titles(&mut scan, |content, title| {
        let item = HistoryItem::from_title(content, title);
        page.extend(item.filter(|item| list.filter.allows(&item.content, item.point.series())));
    })
    .await?;
    let now = app.node.now().wall;
    Ok(list.respond(&app, page, extent, |item| HistoryItemView::new(item, now)))
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/watched",
    tag = "resume points",
    summary = "List what was watched, with dates",
    description = "Each time that the viewer has reached the end of a title, the latest first. Titles that were \
        only marked as watched are in the history.",
    params(ProfileParams, PageQuery, IfNoneMatchHeader),
    responses((status = 200, description = "A page of ends.", body = PageView<'_, WatchedItemView>)),
)]
pub(crate) async fn list_watched(State(app): State<App>, list: PageRequest) -> Result<Response, Problem> {
    list.reject_group()?;
    let state = app.node.profile_state(&list.profile)?;
    let mut scan = TitleScan::new(&app, &list.profile, &state);
    let mut page = list.start_page();
    let extent = visit_titles(&mut scan, |content, title| {
        let mut ends = EndItem::from_title(&content, title);
        ends.retain(|end| list.filter.allows(&end.content, end.series.as_ref()));
        if let Some(span) = &list.span {
            ends.retain(|end| span.contains(&end.stamp.time.as_ms()));
        }
        page.extend(ends);
    })
    .await?;
    Ok(list.respond(&app, page, extent, |item| WatchedItemView::from(item)))
}

/// Summarises all titles, whatever the filter, because `next` can link a title to any other.
async fn read_entries(app: &App, scan: &mut TitleScan<'_>) -> Result<(Vec<RowEntry>, Extent), Problem> {
    let now = app.node.now().wall;
    let mut entries = Vec::new();
    let extent =
        visit_titles(scan, |content, title| entries.extend(RowEntry::from_title(content, title, now)))
            .await?;
    next_slice().await;
    Ok((entries, extent))
}

/// Visits the titles of a profile, up to [`TITLES_SCANNED_MAX`].
async fn visit_titles(
    scan: &mut TitleScan<'_>,
    mut visit: impl FnMut(ContentId, &TitleState),
) -> Result<Extent, Problem> {
    let mut scanned = 0;
    while let Some(titles) = scan.next().await? {
        for (id, title) in titles {
            if scanned == TITLES_SCANNED_MAX {
                return Ok(Extent::Partial);
            }
            scanned += 1;
            visit(id.content, &title);
        }
    }
    Ok(Extent::Complete)
}

impl FromRequestParts<App> for PageRequest {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Problem> {
        let profile = ProfileId::from_request_parts(parts, app).await?;
        let Query(query) = Query::<PageQuery>::try_from_uri(&parts.uri)?;
        let limit = query.limit.map(|limit| parse_limit(&limit, PAGE_MAX)).transpose()?;
        let after = query.cursor.as_deref().map(PageCursor::parse).transpose();
        let series = query.series.as_deref().map(parse_series).transpose()?;
        let has_span = query.from_ms.is_some() || query.to_ms.is_some();
        Ok(Self {
            headers: parts.headers.clone(),
            profile,
            after: after.map_err(|error| Problem::invalid("cursor", error))?,
            limit: limit.unwrap_or(PAGE_DEFAULT),
            group: query.group,
            filter: TitleFilter::new(query.prefix.as_deref().unwrap_or_default(), series),
            span: has_span.then(|| check_span(query.from_ms, query.to_ms)).transpose()?,
        })
    }
}

impl PageRequest {
    fn reject_group(&self) -> Result<(), Problem> {
        let fix = "must be absent: only `continue-watching` supports it";
        if self.group.is_some() { Err(Problem::invalid("group", fix)) } else { Ok(()) }
    }

    fn reject_span(&self) -> Result<(), Problem> {
        let fix = "must be absent: only `watched` supports it";
        if self.span.is_some() { Err(Problem::invalid("from_ms", fix)) } else { Ok(()) }
    }

    /// Begins the page. It keeps a few times its limit of items, however many the profile has.
    fn start_page<T: PageItem>(&self) -> PageBuilder<'_, T> {
        PageBuilder::new(self.after.as_ref(), self.limit)
    }

    /// Responds with a page, or with 304 if the client has it.
    fn respond<T: PageItem, V: Serialize>(
        &self,
        app: &App,
        page: PageBuilder<'_, T>,
        extent: Extent,
        to_view: impl Fn(&T) -> V,
    ) -> Response {
        let page = page.finish();
        let view = PageView {
            profile: self.profile.name(),
            titles: page.items.iter().map(to_view).collect(),
            cursor: page.next.as_ref().map(PageCursor::to_text),
            partial: extent == Extent::Partial,
            stale: app.node.is_behind(),
        };
        etag::respond_conditionally(&self.headers, &view)
    }
}

impl From<&ContinueWatchingItem> for ContinueWatchingItemView {
    fn from(item: &ContinueWatchingItem) -> Self {
        let ContinueWatchingItem { content, position, watched, series, inherited_state, follows } = item;
        Self {
            content: content.as_str().to_owned(),
            position: PositionView::from(&**position)
                .with_series(series.as_ref())
                .or_state(inherited_state.as_ref()),
            resume_position_ms: position.sample.position_ms,
            watched: *watched,
            follows: follows.as_ref().map(|content| content.as_str().to_owned()),
            dot: position.dot.to_string(),
        }
    }
}

impl From<&EndItem> for WatchedItemView {
    fn from(item: &EndItem) -> Self {
        Self {
            content: item.content.as_str().to_owned(),
            series: to_text(item.series.as_ref()),
            ended_ms: item.stamp.time.as_ms(),
        }
    }
}

impl From<SeriesTitle> for SeriesTitleView {
    fn from(title: SeriesTitle) -> Self {
        let SeriesTitle { content, resume_position_ms, duration_ms, watched, completed } = title;
        Self { content: content.into(), resume_position_ms, duration_ms, watched, completed }
    }
}

impl HistoryItemView {
    fn new(item: &HistoryItem, now: WallTime) -> Self {
        Self {
            content: item.content.as_str().to_owned(),
            latest: item.latest.into(),
            series: to_text(item.point.series()),
            next: item.point.next.as_ref().map(|next| next.as_str().to_owned()),
            resume_position_ms: item.point.resume_position_ms(now),
            watched: item.point.watched,
            plays: item.point.ends.len(),
            dismissed: item.point.is_dismissed(),
            completed: item.point.completed,
            position: item.point.position.as_ref().map(Into::into),
        }
    }
}
