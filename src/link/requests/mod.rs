//! AlterLinks: checks a change against the source, and sends it to the controller. The checks run on a node,
//! because the nodes must reach the source, and the machine of the command need not.

mod adopt;
mod check;
mod groups;
mod promotion;
mod settings;
mod space;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use self::groups::GroupChanges;
use crate::Links;
use klamm_base::ids::TopicId;
use klamm_base::metadata::MetadataImage;
use klamm_base::{ApiError, ErrorCode};
use klamm_controller::{ControllerHandle, check_new_link, find_link};
use klamm_protocol::links::{
    Action, AffectedTopic, AlterLinksRequest, AlterLinksResponse, ChangeLinksRequest, MirrorChange,
    Note,
};

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(30);

/// What a request changes.
#[derive(Default)]
struct Plan {
    topics: Vec<AffectedTopic>,
    /// For the controller.
    changes: Vec<MirrorChange>,
    /// See [`ChangeLinksRequest::left_out`].
    left_out: Vec<TopicId>,
    groups: GroupChanges,
    notes: Vec<Note>,
}

/// Why nothing was changed.
struct Rejection {
    error: ApiError,
    reasons: Vec<Note>,
}

impl Rejection {
    fn unless_empty(reasons: Vec<Note>, message: String) -> Result<(), Self> {
        if reasons.is_empty() {
            return Ok(());
        }
        Err(Self {
            reasons,
            ..message.into()
        })
    }
}

impl From<ApiError> for Rejection {
    fn from(error: ApiError) -> Self {
        Self {
            error,
            reasons: Vec::new(),
        }
    }
}

impl From<String> for Rejection {
    fn from(message: String) -> Self {
        ApiError::new(ErrorCode::InvalidRequest, message).into()
    }
}

impl Links {
    pub(crate) async fn alter(
        &self,
        controller: &ControllerHandle,
        request: AlterLinksRequest,
    ) -> AlterLinksResponse {
        self.try_alter(controller, &request)
            .await
            .unwrap_or_else(|Rejection { error, reasons }| AlterLinksResponse {
                error_code: error.code.code(),
                error_message: error.message.unwrap_or_default(),
                notes: reasons,
                topics: Vec::new(),
            })
    }

    async fn try_alter(
        &self,
        controller: &ControllerHandle,
        request: &AlterLinksRequest,
    ) -> Result<AlterLinksResponse, Rejection> {
        let image: Arc<MetadataImage> = self.broker.metadata.image().clone();
        let action = Action::from_code(request.action).filter(|it| {
            !matches!(
                it,
                Action::Follow | Action::CompletePromotion | Action::StoreStops
            )
        });
        let action = action.ok_or(ApiError::from(ErrorCode::InvalidRequest))?;
        let mut change = ChangeLinksRequest {
            action: request.action,
            name: request.link.clone(),
            is_dry_run: request.is_dry_run,
            quiet_ms: request.quiet_ms,
            ..ChangeLinksRequest::default()
        };
        let before = if action == Action::Create {
            check_new_link(&image, &request.link)?;
            None
        } else {
            let link = find_link(&image, &request.link)?;
            change.source_cluster_id.clone_from(&link.source_cluster_id);
            Some(&**link)
        };
        let mut plan = Plan::default();
        match action {
            Action::Create | Action::Alter => {
                let mut link = settings::altered(before, request)?;
                if before.is_none_or(|before| settings::needs_check(before, &link)) {
                    plan = self.check(&image, request, &mut link).await?;
                }
                change.link = Some(link);
            }
            Action::Delete => {}
            Action::Recopy => plan = self.check_recopy(&image, request).await?,
            _ => {
                change.is_whole = request.topics.is_none();
                plan = self.check_promotion(&image, action, request).await?;
            }
        }
        change.topics = plan.changes;
        change.left_out = plan.left_out;
        let deciding = async {
            controller.change_links(change).await?;
            self.broker.catch_up().await;
            self.await_outdated_stop(&request.link).await;
            Ok::<(), ApiError>(())
        };
        timeout(CONTROLLER_TIMEOUT, deciding)
            .await
            .map_err(|_| ApiError::from(ErrorCode::RequestTimedOut))??;
        if !request.is_dry_run {
            plan.notes.extend(self.change_groups(&plan.groups).await);
        }
        Ok(AlterLinksResponse {
            notes: plan.notes,
            topics: plan.topics,
            ..AlterLinksResponse::default()
        })
    }
}
