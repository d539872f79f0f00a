//! Lists of a profile's titles: `continue-watching`, `history`, `plays`, and those of one series.

use axum::{
    extract::{FromRequestParts, Query, State, rejection::QueryRejection},
    http::{HeaderMap, request::Parts},
    response::Response,
};
use playmark_core::{
    crdt::{ContentId, ProfileId},
    playback::{
        EndItem, Grouping, HistoryItem, PAGE_DEFAULT, PAGE_MAX, Page, PageBuilder, PageCursor, PageItem,
        RowEntry, TitleFilter, TitleState, continue_watching, fields, series_progress,
    },
};
use playmark_node::TitleScan;
use playmark_util::fairness::next_slice;
use serde::{Deserialize, Serialize};

use crate::{
    api::{
        params::{ProfileParams, check_time_range, parse_limit, parse_series, parse_series_path},
        schemas,
        views::{TitleView, to_text},
        warnings::Warnings,
    },
    auth::RequestAuth,
    problems::Problem,
    server::{
        App, etag, ignored::IgnoredNames, openapi::params::IfNoneMatchHeader, path::PathParameters,
        promotion::Promotion,
    },
};

/// Number of items to sort into a page in one slice: about 0.1 ms of work.
const SLICE_ITEMS: usize = 512;

/// The parameters of a page.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct PageQuery {
    /// Maximum titles per page.
    #[param(value_type = Option<schemas::Limit>)]
    limit: Option<String>,
    /// The previous page's `cursor`.
    cursor: Option<String>,
    /// Only titles with this id prefix, such as `film/`.
    prefix: Option<String>,
    /// Only titles in this series.
    #[param(value_type = Option<fields::Series>)]
    series: Option<String>,
}

/// `?group=`
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct GroupQuery {
    /// `series` lists one title per series; `none` lists them all. Defaults to `series` unless you
    /// filter by series.
    group: Option<String>,
}

/// The time of the listed plays.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PlayedQuery {
    /// Start of the time range.
    #[param(value_type = Option<fields::Timestamp>)]
    from_ms: Option<u64>,
    /// End of the time range.
    #[param(value_type = Option<fields::Timestamp>)]
    to_ms: Option<u64>,
}

/// A request for a page.
pub(crate) struct PageRequest {
    headers: HeaderMap,
    profile: ProfileId,
    after: Option<PageCursor>,
    limit: usize,
    filter: TitleFilter,
    warnings: Warnings,
}

/// A page of titles.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = Page)]
struct PageView<'a, T> {
    profile: &'a str,
    titles: Vec<T>,
    cursor: Option<String>,
    #[serde(flatten)]
    warnings: Warnings,
}

/// A viewing that reached the end.
#[serde_with::skip_serializing_none]
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = Play)]
struct PlayView {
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
    /// What to play next, as a continue-watching item. Null if the viewer has not started any title
    /// or has finished the last.
    #[schema(required)]
    up_next: Option<TitleView>,
    /// All titles in the series that the viewer has played, marked or dismissed, sorted by id.
    titles: Vec<TitleView>,
    #[serde(flatten)]
    warnings: Warnings,
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/continue-watching",
    tag = "resume points",
    summary = "List titles to continue watching",
    description = "Sorted by most recent activity. Titles played while you are paging move to the front of \
        a fresh listing.",
    params(ProfileParams, PageQuery, GroupQuery, IfNoneMatchHeader),
    responses(
        (status = 200, description = "A page of titles.",
            body = PageView<'_, TitleView>),
    ),
)]
pub(crate) async fn list_continue_watching(
    State(app): State<App>,
    auth: RequestAuth,
    mut list: PageRequest,
    query: Result<Query<GroupQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let Query(GroupQuery { group }) = query?;
    let grouping = match group.as_deref() {
        // A request for one series wants its episodes.
        None if list.filter.has_series() => Grouping::Titles,
        None | Some("series") => Grouping::Series,
        Some("none") => Grouping::Titles,
        Some(_) => return Err(Problem::invalid("group", "must be `series` or `none`")),
    };
    let _reading = app.guard.limits.locks.read(&auth, &list.profile).await?;
    let mut scan = app.node.profiles().scan(&list.profile).await?;
    list.warnings.add_settings(scan.profile_state());
    let entries = read_entries(&app, &mut scan).await?;
    let mut items = continue_watching(entries, grouping, &list.filter).into_iter();
    let mut page = list.start_page();
    while items.len() > 0 {
        next_slice().await;
        page.extend(items.by_ref().take(SLICE_ITEMS));
    }
    Ok(list.respond(&page.finish(), TitleView::from_card))
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/series/{*series}",
    tag = "resume points",
    summary = "Get series progress",
    description = "Returns everything a show's page needs: each episode's check mark and position, and \
        what to play next. A title with no series inherits it from the title that names it as `next`.",
    params(
        ("profile" = fields::Profile, Path, description = "The viewer's profile."),
        ("series" = fields::Series, Path, description = "The series. Encode a slash as %2F."),
        IfNoneMatchHeader,
    ),
    responses((status = 200, description = "The progress.", body = SeriesView<'_>)),
)]
pub(crate) async fn get_series(
    State(app): State<App>,
    auth: RequestAuth,
    path: PathParameters,
    promotion: Promotion,
    ignored: IgnoredNames,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (profile, series) = parse_series_path(&app, &path).await?;
    let _reading = app.guard.limits.locks.read(&auth, &profile).await?;
    let mut warnings = Warnings::new(&app, promotion, &ignored);
    let mut scan = app.node.profiles().scan(&profile).await?;
    warnings.add_settings(scan.profile_state());
    let entries = read_entries(&app, &mut scan).await?;
    let progress = series_progress(entries, &series);
    next_slice().await;
    let view = SeriesView {
        profile: profile.as_str(),
        series: series.as_str(),
        up_next: progress.up_next.as_ref().map(TitleView::from_card),
        titles: progress.titles.iter().map(|title| TitleView::from_episode(title, &series)).collect(),
        warnings,
    };
    Ok(etag::respond_conditionally(&headers, &view))
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/history",
    tag = "resume points",
    summary = "List viewing history",
    description = "All titles the viewer has played, marked or dismissed, most recent activity first.",
    params(ProfileParams, PageQuery, IfNoneMatchHeader),
    responses((status = 200, description = "A page of the history.", body = PageView<'_, TitleView>)),
)]
pub(crate) async fn list_history(
    State(app): State<App>,
    auth: RequestAuth,
    list: PageRequest,
) -> Result<Response, Problem> {
    let _reading = app.guard.limits.locks.read(&auth, &list.profile).await?;
    let mut scan = app.node.profiles().scan(&list.profile).await?;
    let mut page = list.start_page();
    visit_titles(&mut scan, |content, title| {
        let item = HistoryItem::from_title(content, title);
        page.extend(item.filter(|item| list.filter.allows(&item.content, item.point.series())));
    })
    .await?;
    let now = app.node.now().wall;
    Ok(list.respond(&page.finish(), |item| TitleView::from_point(&item.content, &item.point, now)))
}

#[utoipa::path(
    get,
    path = "/v1/profiles/{profile}/plays",
    tag = "resume points",
    summary = "List plays and their times",
    description = "Lists each time the viewer finished a title, newest first. For titles that were only \
        marked as watched, see the history.",
    params(ProfileParams, PageQuery, PlayedQuery, IfNoneMatchHeader),
    responses((status = 200, description = "A page of plays.", body = PageView<'_, PlayView>)),
)]
pub(crate) async fn list_plays(
    State(app): State<App>,
    auth: RequestAuth,
    list: PageRequest,
    query: Result<Query<PlayedQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let Query(PlayedQuery { from_ms, to_ms }) = query?;
    let played_in = check_time_range(from_ms, to_ms)?;
    let _reading = app.guard.limits.locks.read(&auth, &list.profile).await?;
    let mut scan = app.node.profiles().scan(&list.profile).await?;
    let mut page = list.start_page();
    visit_titles(&mut scan, |content, title| {
        let mut ends = EndItem::from_title(&content, title);
        ends.retain(|end| list.filter.allows(&end.content, end.series.as_ref()));
        ends.retain(|end| played_in.contains(&end.stamp.time.as_ms()));
        page.extend(ends);
    })
    .await?;
    Ok(list.respond(&page.finish(), |item| PlayView::from(item)))
}

/// Summarises all titles, whatever the filter, because `next` can link a title to any other.
async fn read_entries(app: &App, scan: &mut TitleScan<'_>) -> Result<Vec<RowEntry>, Problem> {
    let now = app.node.now().wall;
    let mut entries = Vec::new();
    visit_titles(scan, |content, title| entries.extend(RowEntry::from_title(content, title, now))).await?;
    next_slice().await;
    Ok(entries)
}

/// Visits all titles of a profile. `limits.titles_per_profile` bounds their number.
async fn visit_titles(
    scan: &mut TitleScan<'_>,
    mut visit: impl FnMut(ContentId, &TitleState),
) -> Result<(), Problem> {
    while let Some(titles) = scan.next().await? {
        for (id, title) in titles {
            visit(id.content, &title);
        }
    }
    Ok(())
}

impl FromRequestParts<App> for PageRequest {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Problem> {
        let profile = ProfileId::from_request_parts(parts, app).await?;
        let Query(query) = Query::<PageQuery>::try_from_uri(&parts.uri)?;
        let limit = query.limit.map(|limit| parse_limit(&limit, PAGE_MAX)).transpose()?;
        let after = query.cursor.as_deref().map(PageCursor::parse).transpose();
        let series = query.series.as_deref().map(parse_series).transpose()?;
        let Ok(promotion) = Promotion::from_request_parts(parts, app).await;
        Ok(Self {
            headers: parts.headers.clone(),
            profile,
            after: after.map_err(|error| Problem::invalid("cursor", error))?,
            limit: limit.unwrap_or(PAGE_DEFAULT),
            filter: TitleFilter::new(query.prefix.as_deref().unwrap_or_default(), series),
            warnings: Warnings::new(app, promotion, &IgnoredNames::of(&parts.extensions)),
        })
    }
}

impl PageRequest {
    /// Begins the page. It keeps a few times its limit of items, however many the profile has.
    fn start_page<T: PageItem>(&self) -> PageBuilder<'_, T> {
        PageBuilder::new(self.after.as_ref(), self.limit)
    }

    /// Responds with a page, or with 304 if the client has it.
    fn respond<T, V: Serialize>(&self, page: &Page<T>, to_view: impl Fn(&T) -> V) -> Response {
        let view = PageView {
            profile: self.profile.as_str(),
            titles: page.items.iter().map(to_view).collect(),
            cursor: page.next.as_ref().map(PageCursor::to_text),
            warnings: self.warnings.clone(),
        };
        etag::respond_conditionally(&self.headers, &view)
    }
}

impl From<&EndItem> for PlayView {
    fn from(item: &EndItem) -> Self {
        Self {
            content: item.content.as_str().to_owned(),
            series: to_text(item.series.as_ref()),
            ended_ms: item.stamp.time.as_ms(),
        }
    }
}
