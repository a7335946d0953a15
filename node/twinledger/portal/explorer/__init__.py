"""The explorer: pages for people, made with NiceGUI. Only `acting` writes.

Read in this order: `words` and `viewer_zone` (numbers and times for people), `vocabulary`
(a model's words), `elements` (the few kinds of element, which take any text as text), `visit` (one
open page: its queries, its address, its parts that reload), `frame` (the shell around every
page), `conditions` (what needs attention), then `dialogs`, `slider`, `charts` with `drawings`,
`map_canvas` with `atlas`, `saved_views`, `period_fields`, `holding_field`, `listings`, `updates`,
`claims` and `verifying`, `acting` and `editing` (forms), and `pages`, which `mounting` lists. The
look is in ``explorer.css``, with ``figures.css`` (charts and maps) and ``forms.css`` (dialogs).
"""

from twinledger.portal.explorer.mounting import mount

__all__ = ["mount"]
