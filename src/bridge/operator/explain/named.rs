//! Explains a route that is given by its name.

use msmq::wire::{DirectName, FormatName, Protocol};

use super::{
    Example, ExampleEncryption, ExplainError, Explainer, FOLLOWS_REPLY_TO, IS_FIXED, NameExplanation,
    RemoteDestination, Verdict,
};
use crate::config::reading::problem::suggestion;
use crate::config::{Destination, ReturnRoute};
use crate::text::Quoted;

impl Explainer {
    /// Explains a bare word. It means `queue`, the public queue of that name, if the bridge has it, and else a route.
    pub(crate) async fn explain_word(
        &self,
        word: &str,
        queue: &FormatName,
        example: &Example,
        encryption: ExampleEncryption,
    ) -> Result<NameExplanation, ExplainError> {
        if self.admission.find(queue, example.called_address()).is_ok() {
            return self.explain(queue, example, encryption).await;
        }
        if let Some(route) = self.return_routes.iter().find(|route| route.name == word) {
            return self.explain_return_route(route).await;
        }
        let routes = self.admission.routes();
        if let Some(route) = routes.entries().iter().find(|route| route.config.name == word) {
            let name = route.config.from.pull.as_ref().map_or_else(
                || DirectName {
                    protocol: Protocol::Os,
                    address: route.config.owner(".").to_owned(),
                    queue: route.config.from.queue.clone(),
                },
                |source| source.queue.clone(),
            );
            return self.explain(&FormatName::Direct(name), example, encryption).await;
        }
        let mut refused = self.explain(queue, example, encryption).await?;
        let from_msmq = routes.entries().iter().map(|route| route.config.name.as_str());
        let names = from_msmq.chain(self.return_routes.iter().map(|route| route.name.as_str()));
        refused.notes.push(format!("no route is named {}{}", Quoted(word), suggestion(word, names, "the routes are")));
        Ok(refused)
    }

    /// Explains this route alone, although others may send to its queue or pull from it.
    async fn explain_return_route(&self, route: &ReturnRoute) -> Result<NameExplanation, ExplainError> {
        let (format_name, because, way) = match &route.to.queue {
            Destination::Fixed(to) => (to.to_string(), IS_FIXED, self.way(to).await?),
            Destination::ReplyTo => ("{reply_to}".to_owned(), FOLLOWS_REPLY_TO, None),
        };
        let routes = vec![Self::remote_route(route, &format_name, because.to_owned())];
        let way = match way {
            Some(way) => RemoteDestination { routes, ..way },
            None => {
                RemoteDestination { routes, found_by: "by the name in each message".to_owned(), addresses: Vec::new() }
            }
        };
        Ok(NameExplanation {
            format_name,
            verdict: Verdict::LeadsElsewhere,
            because: "a route to MSMQ sends to this queue".to_owned(),
            route: None,
            admits: Vec::new(),
            example: None,
            replies: Vec::new(),
            failures: Vec::new(),
            way: Some(way),
            notes: Vec::new(),
        })
    }
}
